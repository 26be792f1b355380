/**
 * All machines of a cluster lose power at the same time. A netbooted machine with a disk comes back first, while
 * no boot node answers. It boots from its disk with its previous address, and becomes ready again as soon as the other
 * node runs.
 *
 *     npm run test:long -- total-power-loss [--firmware bios|uefi|secure-boot]      (as root)
 */
import { readFile } from 'node:fs/promises'
import { parseArgs } from 'node:util'
import t from 'tap'
import { machines as machineRecords } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { MachinesResponse, PendingMachine } from '../../../src/node/api/response-schemas.ts'
import { serialLog } from '../../../rack/blank.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage } from '../../../rack/demo/blank-steps.ts'
import { jangada, retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import type { Firmware } from '../../../rack/firmware.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

const { values: options } = parseArgs({
  options: { firmware: { type: 'string', default: 'bios' } },
})
t.setTimeout(2_400_000)
/** An emulated machine on a busy computer needs minutes to load 250 MB from its disk. */
const wait = { timeoutMs: 900_000, pollMs: 500 }

await runScript('build-image.mjs')

const firmware = options.firmware as Firmware
const rack = await startRack(t, {
  hosts: 1,
  blanks: [{ diskBytes: 8 * 2 ** 30, memoryMb: 2048, cpus: 2, firmware }],
})
const [blank] = rack.spec.blanks
if (blank === undefined) throw new Error('the rack has no blank machine')
const id = blank.uuid.replaceAll('-', '')
await bringUpCluster(rack, { bootLink: 'eth0', bootHosts: ['n1'], admission: 'sticky' })
await importImage(rack, 'n1')

const startedMs = rack.clock.monotonicMs()
const say = (what: string): void =>
  t.comment(`${((rack.clock.monotonicMs() - startedMs) / 1000).toFixed(0)} s: ${what}`)

/** Waits until the console output from offset `from` onwards matches `pattern`. Resolves with the match. */
const waitForConsole = (what: string, pattern: RegExp, from = 0): Promise<RegExpExecArray> =>
  until(rack.clock, { what, ...wait }, async () => {
    const text = (await readFile(serialLog(rack.spec, blank.name), 'utf8')).slice(from)
    return pattern.exec(text) ?? undefined
  })

const readMachine = async () => {
  const response = await retryJangada(rack, 'n1', 'machines', '--json')
  const { machines } = JSON.parse(response) as MachinesResponse
  return machines.find((machine) => machine.id === id)
}

/** The record says `ready` until the cluster notices that the machine is off. Only a new boot id proves a reboot. */
const readBootId = async (): Promise<string> => {
  const record = await retryJangada(rack, 'n1', 'kv', 'get', machineRecords.key(id))
  return (JSON.parse(record) as MachineRecord).bootId
}

await t.test('a machine with a disk stores the system that it runs', async (t) => {
  await rack.powerOnBlank(blank.name)
  await until(rack.clock, { what: 'the machine asks for admission', ...wait }, async () => {
    const response = await jangada(rack, 'n1', 'machines', '--pending', '--json')
    return (JSON.parse(response) as { machines: readonly PendingMachine[] }).machines[0]
  })
  await jangada(rack, 'n1', 'machine', 'admit', id, '--disk')
  say('the machine is admitted with its disk')
  await waitForConsole('the machine stores its system', /this machine can start from its disk/)
  say('the machine can start from its disk')
  t.pass()
})

await t.test('after all machines lose power, the machine boots on its own', async (t) => {
  const address = (await readMachine())?.address
  const earlierBootId = await readBootId()
  await Promise.all([rack.powerOff('n1'), rack.powerOff(blank.name)])
  const from = (await readFile(serialLog(rack.spec, blank.name), 'utf8')).length
  say('all machines are off')
  await rack.powerOnBlank(blank.name)
  await waitForConsole('GRUB starts a slot', /starting slot a of this machine's disk/, from)
  say('GRUB starts')
  await waitForConsole('the slot is complete', /the files of slot a are complete/, from)
  const [, lastAddress] = await waitForConsole('it has an address', /address (\S+) on eth0/, from)
  t.equal(lastAddress, address, 'the machine has the same address as before')
  await rack.powerOn('n1')
  say('the other machine is on')
  await until(rack.clock, { what: 'the machine is ready again', ...wait }, async () => {
    const isNewStart = (await readBootId()) !== earlierBootId
    return (isNewStart && (await readMachine())?.status === 'ready') || undefined
  })
  say('the machine is ready again')
  t.match(await readMachine(), { durable: true, disks: [{ status: 'used' }] })
})
