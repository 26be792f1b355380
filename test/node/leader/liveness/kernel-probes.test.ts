/** A machine that has paused gets more time before it is lost. A machine that has rebooted must not. */
import t from 'tap'
import { machineId } from '../../../../src/base/ids.ts'
import { BootIdentities } from '../../../../src/core/liveness/boot-identities.ts'
import { HeartbeatTable } from '../../../../src/core/liveness/heartbeat-table.ts'
import {
  KernelProbes,
  type KernelProbesOptions,
} from '../../../../src/node/leader/liveness/kernel-probes.ts'

const machine = machineId('a'.repeat(32))
/** These probes end at once, so no timer has to fire. */
const after = () => ({ cancel: () => undefined })

/** The machine answers nothing for 20 s. Then it registers, and only afterwards sends a heartbeat. */
async function pauseMsAfterSilence(nextBootId: string, electedMs = 0): Promise<number> {
  let nowMs = 0
  const table = new HeartbeatTable()
  const bootIdentities = new BootIdentities(() => 3000)
  const store = { member: { status: () => ({ config: { voters: [] } }) }, knownMembers: () => [] }
  const probes = new KernelProbes({
    context: { clock: { monotonicMs: () => nowMs, after }, store },
    connections: { probeKernel: async () => false },
    table,
    bootIdentities,
    leaderTerm: { electedMs },
  } as unknown as KernelProbesOptions)
  const sendHeartbeat = (bootId: string): void => {
    table.record(machine, nowMs)
    bootIdentities.check(machine, { bootId, receivedMs: nowMs, announcedStop: false, address: '' })
  }
  sendHeartbeat('first')
  nowMs = 500
  probes.probe(new Set([machine]))
  while (probes.didRespond(machine) === undefined) await new Promise(setImmediate)
  nowMs = 19_900
  table.record(machine, nowMs)
  probes.probe(new Set())
  nowMs = 20_000
  sendHeartbeat(nextBootId)
  probes.probe(new Set())
  return probes.pauseMs(machine)
}

t.test('a silence of the same kernel is a pause', async (t) => {
  t.equal(await pauseMsAfterSilence('first'), 20_000)
})

t.test('a reboot is no pause, even if the machine registers before its heartbeat', async (t) => {
  t.equal(await pauseMsAfterSilence('second'), 0)
})

t.test('the time before the election is no part of a pause', async (t) => {
  t.equal(await pauseMsAfterSilence('first', 400), 19_600)
})

async function probesInTenSeconds(machines: number): Promise<number> {
  let nowMs = 0
  let count = 0
  const store = { member: { status: () => ({ config: { voters: [] } }) }, knownMembers: () => [] }
  const probes = new KernelProbes({
    context: { clock: { monotonicMs: () => nowMs, after }, store },
    connections: {
      probeKernel: async () => {
        count += 1
        return count > 0
      },
    },
    table: new HeartbeatTable(),
    bootIdentities: new BootIdentities(() => 3000),
  } as unknown as KernelProbesOptions)
  const late = Array.from({ length: machines }, (_, at) => machineId(String(at).padStart(32, 'a')))
  for (; nowMs < 10_000; nowMs += 25) {
    probes.probe(new Set(late))
    await new Promise(setImmediate)
  }
  return count
}

t.test('machines that respond are probed again at 50 a second, all together', async (t) => {
  t.equal(await probesInTenSeconds(100), 500)
})

t.test('a machine that responds gets one probe for each missing heartbeat', async (t) => {
  t.equal(await probesInTenSeconds(1), 40)
})
