/**
 * An operator's settings take effect on a netbooted machine: firmware files in the image, a profile that matches the
 * serial number, and name servers that change while the machine runs.
 *
 *     npm run test:long -- machine-settings [bios|secure-boot]      (as root)
 */
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { serialNumberOf } from '../../../rack/blank.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage, serveRegistry } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import type { Firmware } from '../../../rack/firmware.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_800_000)
const wait = { timeoutMs: 600_000, pollMs: 1000 }
const firmware = (process.argv[2] ?? 'bios') as Firmware
const subnet = '10.77.0.0/24'

const dist = path.join(import.meta.dirname, '../../../dist')
const image = path.join(dist, 'image-with-firmware.tar.zst')
const build = ['boot', 'image', 'build', '--firmware', 'firmware-bnx2', '--output', image]
execFileSync(path.join(dist, 'jangada'), build, { stdio: ['ignore', 2, 2] })

const rack = await startRack(t, { hosts: 1, blanks: [{ firmware, memoryMb: 1536 }] })
const blank = assertPresent(rack.spec.blanks[0], 'the blank machine')
const onNode = (...args: string[]): Promise<string> => jangada(rack, 'n1', ...args)
await bringUpCluster(rack, { bootLink: 'eth0', kernelArguments })
await importImage(rack, 'n1', image)
await onNode('boot', 'subnet', 'set', subnet, 'name-servers=10.77.0.53', 'lease-time=1m')
const serial = serialNumberOf(blank)
await onNode('boot', 'profile', 'set', 'other', `match-serial=${serial}0`, 'labels=profile=other')
await onNode('boot', 'profile', 'set', 'mine', `match-serial=${serial}`, 'labels=profile=mine')
const busybox = await serveRegistry(rack, 'n1')

/** Runs a container on the netbooted machine, and resolves with its output. */
const runOnMachine = (flags: readonly string[], ...command: string[]): Promise<string> =>
  onNode('run', '--rm', '--machine-label', 'profile=mine', ...flags, busybox, '--', ...command)

await t.test('the serial number selects the profile', async (t) => {
  await rack.powerOnBlank(blank.name)
  const machine = await until(rack.clock, { what: 'the machine is ready', ...wait }, async () =>
    (await statusOf(rack, 'n1')).machines.find(
      ({ name, status }) => name !== 'n1' && status === 'ready',
    ),
  )
  t.match(machine.metadata, { profile: 'mine' })
})

await t.test('the machine has the firmware files', async (t) => {
  const files = await until(rack.clock, { what: 'a container runs', ...wait }, () =>
    runOnMachine(['-v', '/usr/lib/firmware:/firmware:ro'], 'ls', '/firmware/bnx2'),
  )
  t.match(files, /bnx2-mips-.*\.fw/)
})

await t.test('new containers get new name servers without a reboot', async (t) => {
  const readNameServers = (): Promise<string> => runOnMachine([], 'cat', '/etc/resolv.conf')
  t.match(await readNameServers(), 'nameserver 10.77.0.53')
  await onNode('boot', 'subnet', 'set', subnet, 'name-servers=10.77.0.54', 'search-domain=lab.test')
  const changedMs = rack.clock.monotonicMs()
  const text = await until(rack.clock, { what: 'the name server changes', ...wait }, async () => {
    const now = await readNameServers()
    return now.includes('10.77.0.53') ? undefined : now
  })
  t.comment(`after ${Math.round((rack.clock.monotonicMs() - changedMs) / 1000)} s`)
  t.match(text, 'nameserver 10.77.0.54')
  t.match(text, 'search lab.test')
})
