/**
 * Builds the reported state of a host unit from its systemd status. A host unit runs under systemd, not in a container.
 */
import type { HostUnitStatus } from '../../base/units/host-units.ts'
import type { FinalState, UnitState } from './types.ts'

const neverRun: UnitState = {
  isHostUnit: true,
  load: 'loaded',
  active: 'inactive',
  sub: 'dead',
  containerId: '',
  image: '',
  imageDigest: '',
  restarts: 0,
  message: '',
}

/** The exit codes with which systemd says that it could not run a command. Source: systemd.exec(5). */
const setupFailures: Readonly<Record<number, string>> = {
  200: 'its WorkingDirectory= does not exist',
  203: 'its program does not exist on this machine, or is not executable',
  216: 'its Group= does not exist on this machine',
  217: 'its User= does not exist on this machine',
}

export const isSetupFailure = ({ exitCode = 0 }: HostUnitStatus): boolean =>
  exitCode in setupFailures

function describeResult({ result, exitCode, loadError }: HostUnitStatus): string {
  if (loadError !== undefined) return `systemd cannot load the file: ${loadError}`
  if (result === 'success') return ''
  if (result === 'exec-condition') return 'its ExecCondition= has skipped the start'
  if (result === 'resources')
    return 'systemd could not prepare it: is its EnvironmentFile= missing?'
  if (exitCode === undefined || exitCode === 0) return `failed with the result "${result}"`
  const cause = setupFailures[exitCode]
  return `exit code ${exitCode}${cause === undefined ? '' : `: ${cause}`}`
}

export function fromSystemd(status: HostUnitStatus): UnitState {
  const { active, sub, invocationId: containerId, restarts, loadError, hasJob } = status
  if (loadError !== undefined && active === 'inactive') {
    return {
      ...neverRun,
      load: 'error',
      active: 'failed',
      sub: 'failed',
      message: describeResult(status),
    }
  }
  if (hasJob && (active === 'inactive' || active === 'failed')) {
    return waiting('systemd starts its dependencies first')
  }
  const message = active === 'active' ? '' : describeResult(status)
  return { ...neverRun, active, sub, containerId, restarts, message }
}

export const unknown: UnitState = {
  ...neverRun,
  active: 'unknown',
  sub: 'unknown',
  message: 'systemd does not answer',
}

/** The unit is leaving this machine, and none of its processes or containers runs here any more. */
export const released: UnitState = { ...neverRun, released: true }

/** The state of a unit that is loaded but not launched. If systemd ran it anyway and it failed, reports the failure. */
export const loaded = (status: HostUnitStatus): UnitState =>
  status.active === 'failed' ? fromSystemd(status) : neverRun

export const nameTaken = (unit: string): UnitState => ({
  ...neverRun,
  load: 'error',
  active: 'failed',
  sub: 'failed',
  message: `the machine has a unit ${unit} of its own: give this unit another name`,
})

export const preparing = (message: string): UnitState => ({
  ...neverRun,
  active: 'activating',
  sub: 'start-pre',
  message,
})

export const waiting = (message: string): UnitState => ({ ...preparing(message), sub: 'waiting' })

export const stopping = (status: HostUnitStatus | undefined, message: string): UnitState => ({
  ...neverRun,
  active: 'deactivating',
  sub: 'stop',
  containerId: status?.invocationId ?? '',
  message,
})

/** The state while the agent performs an action on the unit. `work` is the `kind` of that `HostUnitAction`. */
export function duringWork(
  work: string,
  status: HostUnitStatus | undefined,
  failure = '',
): UnitState {
  if (work !== 'install' && work !== 'start' && work !== 'adopt') return stopping(status, failure)
  return status === undefined || work === 'start' ? preparing(failure) : fromSystemd(status)
}

/** The state while the agent waits to start the unit again. `failure` says why systemd has refused the last start. */
export function restarting(
  status: HostUnitStatus,
  {
    didRun,
    isCrashLoop,
    failure,
  }: {
    readonly didRun: boolean
    readonly isCrashLoop: boolean
    readonly failure: string | undefined
  },
): UnitState {
  const state = { ...fromSystemd(status), active: 'activating', sub: 'auto-restart' } as const
  if (isCrashLoop) return { ...state, crashLoop: 'run' }
  const whyNotStarted = status.isConditionUnmet
    ? 'a condition of the unit is not met'
    : 'a dependency or an assertion has failed'
  const reason = failure ?? (didRun ? state.message || 'it has stopped' : whyNotStarted)
  return { ...state, message: `${reason}; starts again after a pause` }
}

/** Uses systemd's state if the unit has run on this machine, and otherwise the final state in the store. */
export const endedPermanently = (
  status: HostUnitStatus,
  { active, message }: FinalState,
): UnitState =>
  status.lastRunUs > 0
    ? fromSystemd(status)
    : { ...neverRun, active, sub: active === 'failed' ? 'failed' : 'dead', message }
