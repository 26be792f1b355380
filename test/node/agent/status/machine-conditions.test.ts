import t from 'tap'
import { SeededRandom } from '../../../support/random.ts'
import { MachineConditions } from '../../../../src/node/agent/status/machine-conditions.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { logTo, noMetrics } from '../../../sim/ports/logs-and-metrics.ts'

/**
 * Freezes a healthy machine for a minute during its first request to `part`. Resolves with all conditions that the
 * machine reports.
 */
async function conditionsAfterFreeze(part: 'engine' | 'disk'): Promise<string[]> {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const clock = new SimulatedClock(time, random.fork())
  const stop = new AbortController()
  let hasFrozen = false
  /** Resolves with true if the machine was frozen. The response comes after the overdue timers have fired. */
  const request = async (to: typeof part): Promise<boolean> => {
    if (to !== part || hasFrozen) return false
    hasFrozen = true
    const response = sleep(clock, 60_010, stop.signal)
    clock.pause()
    time.after(60_000, () => clock.resume())
    await response
    return true
  }
  const timedOut = { command: 'docker network ls', looksDeadlocked: true }
  const types = new Set<string>()
  const conditions: MachineConditions = new MachineConditions({
    name: 'n1',
    clock,
    log: logTo(() => undefined),
    metrics: noMetrics,
    containers: {
      probeEngine: async () => ((await request('engine')) ? timedOut : undefined),
      restartEngine: async () => undefined,
    },
    host: {
      memory: async () => undefined,
      detectFileSystemFailure: async () => {
        await request('disk')
      },
      pressure: async () => undefined,
      kernelResources: async () => [],
      hasEngineFirewallRules: async () => true,
    },
    volumeStore: { findPoolFault: async () => undefined, takeStuckVolume: () => undefined },
    engineFailures: { read: async () => undefined, write: async () => undefined },
    enginePath: () => '/var/lib/docker',
    missingMounts: async () => [],
    unitsWithOldNameServers: async () => [],
    unitLoads: async () => [],
    isListed: () => true,
    unlistedForMs: () => 0,
    onEvent: () => undefined,
    onEngineUnresponsive: () => undefined,
    onChange: () => conditions.reported?.forEach(({ type }) => types.add(type)),
  })
  conditions.restore([])
  void conditions.run(stop.signal)
  await time.runFor(90_000)
  stop.abort()
  return [...types]
}

t.test('after a freeze, a machine reports no engine or disk failure', async (t) => {
  t.same(await conditionsAfterFreeze('engine'), [])
  t.same(await conditionsAfterFreeze('disk'), [])
})
