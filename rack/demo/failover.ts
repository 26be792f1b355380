/**
 * Cuts the power of a host, and measures how long its units take to run elsewhere. It queries the Docker engines of the
 * other hosts directly, not the cluster's API.
 */
import { sleep } from '../../src/ports/clock.ts'
import type { PowerCut, Rack } from '../rack.ts'
import { timeLimit } from '../../src/platform/time-limits.ts'
import { orUndefined, rackError } from '../until.ts'
import { stallMs } from './expected-state.ts'
import type { FileRules } from './unit-rules.ts'
import { onUnitStart } from '../host/engine.ts'
import { containersOn, isRunning } from './view.ts'

/** The containers of all engines are listed whenever an engine reports a container start, and also at this interval. */
const checkIntervalMs = 500

export interface Replacement {
  readonly unit: string
  /** The machine on which the unit was first seen running. */
  readonly machine: string
  /** The time from the power cut, when the switch port went down, until the unit was first seen running. */
  readonly afterMs: number
}

export interface FailoverOutcome extends PowerCut {
  /** In the order in which they started. */
  readonly replacements: readonly Replacement[]
}

/** Whether a unit can run on another machine when its own machine is lost. */
export const canMove = (rules: FileRules): boolean =>
  !rules.global && rules.machineId === undefined && !rules.hasVolume

/**
 * Cuts the power of `victim`, and checks the engines of `others` until each of `lostUnits` runs there. Throws
 * `JGD_RACK` if `timeoutMs` (a minute by default) passes without another unit starting there.
 */
export async function cutPowerAndWait(
  rack: Rack,
  victim: string,
  others: readonly string[],
  lostUnits: readonly string[],
  onCut?: (atMs: number) => void,
  { timeoutMs = stallMs } = {},
): Promise<FailoverOutcome> {
  const stopWatching = new AbortController()
  try {
    const nextStart = await watchStarts(rack, others, stopWatching.signal)
    const powerCut = rack.powerOff(victim, onCut)
    // The promise is awaited below. Until then a failure must not count as an unhandled rejection.
    powerCut.catch(() => undefined)
    const replaced = await waitForReplacements(rack, others, lostUnits, { nextStart, timeoutMs })
    const cut = await powerCut
    const replacements = [...replaced].map(([unit, { machine, atMs }]) => ({
      unit,
      machine,
      afterMs: atMs - cut.cutAtMs,
    }))
    return { ...cut, replacements }
  } finally {
    stopWatching.abort()
  }
}

/**
 * Resolves with a function that waits for the next container start that an engine reports. The function
 * resolves immediately if a start was reported since its last call, and after `checkIntervalMs` at the
 * latest. Polling the engines constantly would use a third of two cores, and the containers that the demo
 * waits for would start later.
 */
async function watchStarts(
  rack: Rack,
  hosts: readonly string[],
  signal: AbortSignal,
): Promise<() => Promise<void>> {
  let hasStarted = false
  let wake = (): void => undefined
  const onStart = (): void => {
    hasStarted = true
    wake()
  }
  const pids = await Promise.all(hosts.map((host) => rack.initPid(host)))
  await Promise.all(pids.map((pid) => onUnitStart(pid, signal, onStart)))
  const startReported = (): Promise<void> =>
    new Promise((resolve) => {
      wake = resolve
      if (hasStarted) resolve()
    })
  return async () => {
    await Promise.race([startReported(), sleep(rack.clock, checkIntervalMs)])
    hasStarted = false
  }
}

/**
 * Maps each unit to the machine on which it was first seen running, and to that time on the rack's monotonic
 * clock.
 */
async function waitForReplacements(
  rack: Rack,
  hosts: readonly string[],
  lostUnits: readonly string[],
  { nextStart, timeoutMs }: { nextStart: () => Promise<void>; readonly timeoutMs: number },
): Promise<Map<string, { readonly machine: string; readonly atMs: number }>> {
  const { clock } = rack
  let progressMs = clock.monotonicMs()
  const replaced = new Map<string, { machine: string; atMs: number }>()
  for (;;) {
    // An engine on a busy computer might not answer in time. Then the request is repeated.
    const running = (await orUndefined(containersOn(rack, hosts)))?.filter(isRunning) ?? []
    const atMs = clock.monotonicMs()
    for (const { unit, machine } of running) {
      if (!lostUnits.includes(unit) || replaced.has(unit)) continue
      replaced.set(unit, { machine, atMs })
      progressMs = atMs
    }
    if (replaced.size === lostUnits.length) return replaced
    if (atMs - progressMs > timeLimit(timeoutMs)) {
      const remaining = lostUnits.filter((unit) => !replaced.has(unit))
      throw rackError(`these units still run nowhere after the power cut: ${remaining.join(', ')}`)
    }
    await nextStart()
  }
}
