import t from 'tap'
import type { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { containerBridges } from '../../../src/platform/docker/bridges.ts'

/** An engine with these networks, each given as its id and an optional interface name. */
const engine = (networks: readonly (readonly [id: string, name?: string])[]) => {
  const listNetworks = async () =>
    networks.map(([Id, name]) => ({
      Id,
      Options: name === undefined ? {} : { 'com.docker.network.bridge.name': name },
    }))
  const read = (send: (docker: object, signal: AbortSignal) => Promise<unknown>) =>
    send({ listNetworks }, new AbortController().signal)
  return { read } as Pick<DockerConnection, 'read'>
}

t.test('a bridge that contains a network card of the machine is excluded', async (t) => {
  const root = t.testdir({
    'sys/class/net': {
      docker0: { brif: { veth01234ab: '', vethfedcba9: '' } },
      'br-0123456789ab': { brif: {} },
      br0: { brif: { eth0: '', veth01234ac: '' } },
      eth0: {},
    },
  })
  const connection = engine([
    ['f'.repeat(64), 'docker0'],
    ['0123456789abcdef'.repeat(4)],
    ['e'.repeat(64), 'br0'],
    ['d'.repeat(64), 'missing'],
  ])
  t.same(await containerBridges(connection, root), ['br-0123456789ab', 'docker0'])
})
