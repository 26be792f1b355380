/**
 * `EngineReady`: whether the machine's container engine can run containers. An engine may answer a ping while
 * everything else hangs. So the probe sends requests that need the container runtime
 * (`ports/Containers.probeEngine`).
 */
import { type ActiveCondition, findCondition } from './active-condition.ts'

/**
 * Time between two probes of a ready engine. It is long, so that an idle machine uses almost no resources.
 */
export const engineProbeEveryMs = 10_000
/** Time between two probes after a failed one, until the engine counts as ready again. */
export const engineRetryProbeMs = 2_000
/**
 * An engine that does not answer for this long is not ready. A manual restart of the engine takes less time, and so
 * does not activate the condition.
 */
export const engineResponseTimeoutMs = 10_000
/**
 * While the probe succeeds, container listings must fail for this long before they count as an engine failure. A
 * listing waits for containers that are starting, so it often fails on a machine that is merely busy.
 */
export const failedListingsMs = 60_000
/**
 * A recovered engine must keep answering for this long before it counts as ready. Each further failure doubles the
 * time.
 */
export const engineRecoveryMs = 10_000
export const engineRecoveryMsMax = 300_000
/** The failure count is reset after this long without a failure. */
export const engineFailureResetMs = 1_800_000
/** The reason given when the engine has answered for `engineRecoveryMs`, but repeated failures extend the wait. */
export const engineRecovering = 'EngineRecovering'
/** The reason given while the engine has not answered since the node started. */
export const engineStarting = 'EngineStarting'
/** How long that reason may last before the machine's own units move away. They are down meanwhile. */
export const engineStartMsMax = 60_000

export interface EngineProbe {
  /** When the probe was sent. This time and `nowMs` are monotonic. */
  readonly sentMs: number
  readonly nowMs: number
  /** The probe command that the engine did not answer. Undefined if the engine answered every command. */
  readonly failedProbe: string | undefined
}

export interface EngineState {
  readonly isReady: boolean
  /** False until the engine's first answer to this node, unless it has failed under an earlier one. */
  readonly hasStarted: boolean
  /** When the probes began to disagree with `isReady`; undefined if the last probe agreed with it. */
  readonly changingSinceMs: number | undefined
  /** The number of consecutive outages, each of which began within `engineFailureResetMs` of the previous recovery. */
  readonly failures: number
  readonly readySinceMs: number
  readonly condition: ActiveCondition | undefined
}

export function initialEngineState(known: readonly ActiveCondition[]): EngineState {
  const condition = findCondition(known, 'EngineReady')
  return {
    isReady: condition === undefined,
    hasStarted: false,
    changingSinceMs: undefined,
    failures: 0,
    readySinceMs: -Infinity,
    condition,
  }
}

/**
 * Returns how long an engine must answer after `failures` failures before units are placed on the machine
 * again.
 */
export const requiredSteadyMs = (failures: number): number =>
  Math.min(engineRecoveryMsMax, engineRecoveryMs * 2 ** Math.max(0, failures - 1))

/** `name`: the machine's name in the message. */
export function updateEngineState(
  previous: EngineState,
  probe: EngineProbe,
  name: string,
): EngineState {
  const { sentMs, nowMs, failedProbe } = probe
  const hasAnswered = failedProbe === undefined
  // When a machine boots, its node starts before its engine. A slow start is no reason to distrust the engine.
  if (hasAnswered && !previous.hasStarted) return { ...initialEngineState([]), hasStarted: true }
  if (previous.isReady === hasAnswered) {
    const wasRecovering = !hasAnswered && previous.condition?.isAnswering === true
    const condition = wasRecovering ? notReady(failedProbe, name) : previous.condition
    return { ...previous, changingSinceMs: undefined, condition }
  }
  // An engine that did not answer a probe has been silent since the probe was sent.
  const sinceMs = previous.changingSinceMs ?? (hasAnswered ? nowMs : sentMs)
  const neededMs = hasAnswered ? requiredSteadyMs(previous.failures) : engineResponseTimeoutMs
  // A single probe never changes the condition, because a frozen machine can make one probe time out.
  const isFirstProbe = previous.changingSinceMs === undefined
  if (isFirstProbe || nowMs - sinceMs < neededMs) {
    const isRecovering =
      nowMs - sinceMs >= engineRecoveryMs || previous.condition?.reason === engineRecovering
    const answered = isRecovering ? recovering(neededMs, name) : answering(name)
    const condition = hasAnswered ? answered : previous.condition
    return { ...previous, changingSinceMs: sinceMs, condition }
  }
  if (hasAnswered) {
    return {
      ...previous,
      isReady: true,
      changingSinceMs: undefined,
      readySinceMs: nowMs,
      condition: undefined,
    }
  }
  const isRelapse = sinceMs - previous.readySinceMs < engineFailureResetMs
  return {
    ...previous,
    isReady: false,
    changingSinceMs: undefined,
    failures: isRelapse ? previous.failures + 1 : 1,
    condition: previous.hasStarted ? notReady(failedProbe, name) : notStarted(failedProbe, name),
  }
}

const notReady = (failedProbe: string, name: string): ActiveCondition => ({
  type: 'EngineReady',
  reason: 'EngineUnresponsive',
  message:
    `the container engine of ${name} has not answered "${failedProbe}" for at least ${engineResponseTimeoutMs / 1000} s. ` +
    'Its containers keep running; units that have not started there move to other machines',
  remedy: 'run "systemctl restart docker" on that machine',
})

const notStarted = (failedProbe: string, name: string): ActiveCondition => ({
  type: 'EngineReady',
  reason: engineStarting,
  message: `the container engine of ${name} has not answered "${failedProbe}" since the node started, and may still be starting`,
  remedy: 'if this lasts, run "systemctl status docker" on that machine',
})

/** It keeps the reason, and so the time at which the condition began: a few answers do not end an outage. */
const answering = (name: string): ActiveCondition => ({
  type: 'EngineReady',
  reason: 'EngineUnresponsive',
  isAnswering: true,
  message: `the container engine of ${name} answers again. The machine gets new units if that lasts`,
})

const recovering = (neededMs: number, name: string): ActiveCondition => ({
  type: 'EngineReady',
  reason: engineRecovering,
  isAnswering: true,
  message:
    `the container engine of ${name} answers again, but has failed repeatedly. ` +
    `The machine gets new units when the engine has answered for ${neededMs / 1000} s`,
})
