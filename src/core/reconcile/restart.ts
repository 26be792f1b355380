/**
 * Decides whether a unit starts again after its container has exited, and when. Source: the table of
 * `Restart=` in systemd.service(5).
 *
 * systemd gives up after five starts in ten seconds. The agent does not: instead, it doubles the restart delay
 * after each short run. If the unit keeps failing, the leader moves it to other machines, and eventually stops it
 * (`core/placement/constraints/crash-loop.ts`).
 */
import { assertNever } from '../../base/assert.ts'
import { type HookId, hookName, type RestartPolicy } from '../../base/units/lifecycle.ts'
import type { Run } from '../../base/units/run.ts'
import type { RunResult, UnitRules } from './types.ts'

/** A run of at least this length resets the delay. The value is systemd's StartLimitIntervalSec. */
export const steadyRunMs = 10_000
/** The shortest delay. It also applies with `RestartSec=0`. */
const delayMsMin = 100
/** The delay doubles up to this value. A longer `RestartSec=` is used unchanged. */
const delayMsMax = 60_000
/** The shortest delay after a failed hook. The leader judges a failure only if it lasts. */
export const hookRetryMsMin = 5000

/**
 * Wait this long before reporting that a unit has ended permanently, so that exits during a shutdown are not reported.
 * A shutdown of the machine may stop containers and the agent at the same time, while the engine is still running. Such
 * an exit must not prevent the unit from starting after the next boot.
 */
export const finalStateDelayMs = 3000

type ResultClass = 'clean' | 'exit-code' | 'timeout'

const signalMax = 64
const sigkill = 9

/** The engine reports a process killed by signal N as exit code 128 + N, as a shell does. */
export const signalOf = (exitCode: number): number | undefined =>
  exitCode > 128 && exitCode <= 128 + signalMax ? exitCode - 128 : undefined

/**
 * Classifies the result of a run as systemd would if it ran `docker run`. The docker client exits with
 * the container's exit code and is never killed itself. So systemd sees 143 as an ordinary exit code, not as
 * SIGTERM. `ignoreFailure`: `ExecStart=` has a `-` before its command.
 */
function classOf(result: RunResult, ignoreFailure: boolean): ResultClass {
  switch (result.kind) {
    case 'exited':
      return result.exitCode === 0 || (ignoreFailure && !isFailedHook(result))
        ? 'clean'
        : 'exit-code'
    // When `docker rm -f` removes a container, its docker client exits with 137.
    case 'vanished':
      return ignoreFailure ? 'clean' : 'exit-code'
    // Treated like a watchdog timeout in systemd.
    case 'unhealthy':
      return 'timeout'
    // `ignoreFailure` does not cover a container that was never created.
    case 'start-failed':
      return result.timedOut ? 'timeout' : 'exit-code'
    default:
      return assertNever(result)
  }
}

const restartsAfter: Readonly<Record<RestartPolicy, readonly ResultClass[]>> = {
  no: [],
  always: ['clean', 'exit-code', 'timeout'],
  'on-success': ['clean'],
  'on-failure': ['exit-code', 'timeout'],
  'on-abnormal': ['timeout'],
  // systemd restarts only after an uncaught signal, and the docker client never dies from one.
  'on-abort': [],
}

/**
 * Whether the start failed because the image could not be pulled. Pulling is the agent's job, so this does not count
 * as a failure of the unit, unless the pull exceeded the unit's own time limit.
 */
export const isFailedPull = (result: RunResult): boolean =>
  result.kind === 'start-failed' && result.isImageFailure && !result.timedOut

export const reportedRunOf = (result: RunResult): Run | undefined =>
  result.kind === 'start-failed' || result.kind === 'unhealthy' ? result.reportedRun : undefined

/** A restart speaks against the unit's file. Another pull does not, nor does another try on a broken machine. */
export const countsAsRestart = (result: RunResult): boolean =>
  !isFailedPull(result) && !(result.kind === 'start-failed' && result.fault === 'machine')

/** The default of `StartLimitBurst=`. */
const triesOnMachineMax = 5

/**
 * The number of failures in a row after which another machine should try the unit. The start limit says how often the unit
 * itself may fail. However high it is, it does not keep the unit on a machine that cannot start it.
 */
export function failuresUntilMove(result: RunResult, { startLimit, mayMove }: UnitRules): number {
  if (countsAsRestart(result) || mayMove !== true) return startLimit.burst
  return Math.min(startLimit.burst, triesOnMachineMax)
}

export const isFailedHook = (result: RunResult | undefined): boolean =>
  (result?.kind === 'exited' || result?.kind === 'start-failed') && result.hook !== undefined

/**
 * Whether the unit starts again. A failed pull is always repeated, whatever `Restart=` says, as in kubelet
 * (ImagePullBackOff). A unit that was stopped as unhealthy always starts again too, because the purpose of the stop was
 * to replace its container.
 */
export const shouldRestart = (
  result: RunResult,
  { restart, ignoreFailure }: Pick<UnitRules, 'restart' | 'ignoreFailure'>,
): boolean =>
  isFailedPull(result) ||
  result.kind === 'unhealthy' ||
  reportedRunOf(result) !== undefined ||
  restartsAfter[restart].includes(classOf(result, ignoreFailure))

/** Whether the run counts as failed. `ignoreFailure`: `ExecStart=` has a `-` before its command. */
export const isFailedRun = (result: RunResult, ignoreFailure: boolean): boolean =>
  classOf(result, ignoreFailure) !== 'clean'

/** Whether the unit ended without an error and still counts as active, because of `RemainAfterExit=`. */
export const remainsActive = (
  result: RunResult,
  {
    remainsAfterExit = false,
    ignoreFailure,
  }: Pick<UnitRules, 'remainsAfterExit' | 'ignoreFailure'>,
): boolean => remainsAfterExit && result.kind === 'exited' && !isFailedRun(result, ignoreFailure)

/** The last state of a run. */
export function endOfRun(result: RunResult, rules: UnitRules): Run {
  const next = shouldRestart(result, rules) ? 'restart' : 'end'
  if (result.kind === 'start-failed') {
    if (result.reportedRun !== undefined) return result.reportedRun
    const step = result.hook === undefined ? 'command' : 'pre-start'
    return {
      state: 'failed-to-start',
      step: isFailedPull(result) ? 'pull' : step,
      fault: result.fault,
      next,
    }
  }
  const isFailure = isFailedRun(result, rules.ignoreFailure)
  if (result.kind !== 'exited') return { state: 'exited', next, isFailure, cause: result.kind }
  const signal = signalOf(result.exitCode)
  const hook = result.hook?.phase
  return {
    state: 'exited',
    next: remainsActive(result, rules) ? 'remain' : next,
    isFailure,
    code: result.exitCode,
    ...(signal !== undefined && { signal }),
    ...(hook !== undefined && hook !== 'pre-stop' && { hook }),
  }
}

/**
 * The time from the end of a run until the next start. `shortRuns`: the number of short runs in a row. It is
 * at least 1, because the run that has just ended always counts.
 */
export function restartDelayMs(
  rules: Pick<UnitRules, 'restartDelayMs'>,
  shortRuns: number,
): number {
  const ownMs = Math.max(delayMsMin, rules.restartDelayMs)
  return Math.min(
    Math.max(delayMsMax, ownMs),
    ownMs * 2 ** Math.min(20, Math.max(0, shortRuns - 1)),
  )
}

/**
 * How long a container that has never been healthy may stay unhealthy. `unhealthyRuns`: the number of such containers
 * before it. The values are those of kubelet's CrashLoopBackOff.
 */
export const unhealthyBackoffMs = (unhealthyRuns: number): number =>
  Math.min(300_000, 10_000 * 2 ** unhealthyRuns)

/**
 * Docker reports `OOMKilled` when the kernel killed any process of the container during the run, even if the
 * main process continued and ended later by itself. So the text gives memory as the cause of the exit only if the
 * signal was SIGKILL.
 */
function describeOutOfMemory(
  signal: number | undefined,
  { exitCode, outOfMemory }: Extract<RunResult, { kind: 'exited' }>,
): string {
  const text = outOfMemoryText(outOfMemory?.limitBytes)
  return signal === sigkill ? text : `exit code ${exitCode}, after one of its processes was ${text}`
}

/** Describes what happened and what to do about it. */
export const outOfMemoryText = (limitBytes: number | undefined): string =>
  limitBytes === undefined
    ? 'killed because its machine ran out of memory (reserve memory with --memory)'
    : `killed at its memory limit of ${mebibytesText(limitBytes)} (raise --memory if it needs more)`

const mebibytesText = (bytes: number): string => `${Number((bytes / 2 ** 20).toFixed(1))} MiB`

const hookFailureMessage = (hook: HookId, cause: string): string =>
  `its ${hookName(hook)} has failed: ${cause}`

/** Describes the result of a run as text. */
export function describeRunResult(result: RunResult): string {
  switch (result.kind) {
    case 'exited': {
      const { hook, ...exit } = result
      if (hook !== undefined) return hookFailureMessage(hook, describeRunResult(exit))
      const signal = signalOf(result.exitCode)
      if (result.outOfMemory !== undefined) return describeOutOfMemory(signal, result)
      return signal === undefined ? `exit code ${result.exitCode}` : `ended by signal ${signal}`
    }
    case 'vanished':
      return 'another program removed its container'
    case 'unhealthy':
      return result.message
    case 'start-failed':
      return result.hook ? hookFailureMessage(result.hook, result.message) : result.message
    default:
      return assertNever(result)
  }
}

/** A message quotes at most this many characters of a health check's output. */
const healthTextMax = 200

/** Quotes the last line of the check's output. */
export function describeFailedCheck(output: string): string {
  const lastLine = output.trim().split('\n').at(-1) ?? ''
  const text = lastLine
    .replaceAll(/\p{Cc}/gu, ' ')
    .trim()
    .slice(0, healthTextMax)
  return text === '' ? 'its health check fails' : `its health check fails: "${text}"`
}
