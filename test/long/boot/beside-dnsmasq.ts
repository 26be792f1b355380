/**
 * The router of an office assigns all addresses with dnsmasq. Blank machines (without an operating system) with each
 * kind of firmware boot on the same network and join the cluster. Neither the router nor the cluster is configured for
 * the other.
 *
 *     npm run test:long -- beside-dnsmasq      (as root)
 */
import { spawn } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { inNetwork } from '../../../rack/network/network.ts'
import { until } from '../../../rack/until.ts'
import { dnsmasqCommand } from '../../node/boot/office-network.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_800_000)
const wait = { timeoutMs: 420_000, pollMs: 1000 }

await runScript('build-image.mjs')

const firmwares = ['bios', 'secure-boot', 'uefi-http'] as const
const rack = await startRack(t, { hosts: 1, blanks: firmwares.map((firmware) => ({ firmware })) })

const leaseFile = path.join(rack.spec.stateDir, 'leases')
const [program = '', ...args] = [...inNetwork(rack.spec.switch.pid), ...dnsmasqCommand(leaseFile)]
const dnsmasq = spawn(program, args, { stdio: 'ignore' })
t.teardown(() => dnsmasq.kill())

await bringUpCluster(rack, { bootLink: 'eth0', admission: 'auto', kernelArguments })
await importImage(rack, 'n1')

for (const { name, mac, uuid, firmware } of rack.spec.blanks) {
  await t.test(`a machine with ${firmware} joins`, async (t) => {
    await rack.powerOnBlank(name)
    t.teardown(() => rack.powerOffBlank(name))
    const { address } = await until(rack.clock, { what: `${name} is ready`, ...wait }, async () => {
      const { machines } = await statusOf(rack, 'n1')
      return machines.find(
        ({ id, status }) => id === uuid.replaceAll('-', '') && status === 'ready',
      )
    })
    t.comment(await jangada(rack, 'n1', 'boots', mac))
    t.match(await readFile(leaseFile, 'utf8'), `${mac} ${address} `, 'the address is from dnsmasq')
    t.notMatch(
      await jangada(rack, 'n1', 'boot', 'lease', 'ls'),
      mac,
      'the cluster assigned no address',
    )
  })
}
