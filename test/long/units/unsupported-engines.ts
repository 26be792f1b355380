/**
 * `npm run test:long -- newer-engine unsupported-engines`: a machine with Podman, or with Docker's firewall backend for
 * nftables, has one condition that says so. With an environment variable, Docker 28.5 reports that backend,
 * although its bridges still use iptables.
 */
import t from 'tap'
import { nodeService } from '../../../rack/cluster.ts'
import { jangada, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { withoutLoadConditions } from '../../support/host-conditions.ts'

t.setTimeout(600_000)

const rack = await startRack(t, { hosts: 3, cluster: {} })
const shell = (host: string, script: string, ...args: string[]) =>
  rack.sh(host, ['sh', '-ec', script, ...args], { timeoutMs: 120_000 })

const skip = /version 2[0-7]\./.test(await shell('n3', 'dockerd --version')) && 'needs Docker 28.5'

async function conditionsOf(host: string): Promise<readonly string[]> {
  const { machines } = await waitForStatus(
    rack,
    'n1',
    `${host} has an unsupported engine`,
    (status) =>
      status.machines.some(
        ({ name, conditions }) =>
          name === host && conditions.some(({ type }) => type === 'EngineUnsupported'),
      ),
  )
  return machines
    .filter(({ name }) => name === host)
    .flatMap(({ conditions }) => withoutLoadConditions(conditions))
    .map(({ type, reason }) => `${type} ${reason}`)
}

await t.test('Podman is not taken for a Docker without live-restore', async (t) => {
  const packages = ['podman', 'conmon', 'golang-github-containers-common', 'netavark']
  const libraries = ['libsubid4', 'libgpgme11', 'libassuan0', 'libdevmapper1.02.1']
  const programs = await debianPrograms([...packages, ...libraries], 'bookworm')
  await shell(
    'n2',
    'tar -C "$0" -c . | tar -C / -x --keep-directory-symlink --skip-old-files',
    programs,
  )
  await rack.stopService('n2', nodeService)
  await rack.stopService('n2', 'docker')
  await shell('n2', 'rm -f /run/docker.sock')
  const podman = 'podman --storage-driver vfs system service --time 0 unix:///run/docker.sock'
  await rack.startService('n2', 'podman-api', podman.split(' '))
  await rack.startService('n2', nodeService)
  t.same(await conditionsOf('n2'), ['EngineUnsupported Podman'])
  t.notMatch(await jangada(rack, 'n1', 'events'), /live-restore|restart docker/)
})

await t.test('an engine with the nftables backend is reported', { skip }, async (t) => {
  await shell(
    'n3',
    'systemctl set-environment DOCKER_FIREWALL_BACKEND=nftables; systemctl restart docker',
  )
  t.same(await conditionsOf('n3'), ['EngineUnsupported NftablesBackend'])
})
