/**
 * The phases of an operation on volumes. Only the machine `to` works, and only on a new tree, so until the commit a
 * failure changes nothing.
 *
 * 1. `preparing`: the units run. The machine checks its space, and fetches what it can in advance.
 * 2. `stopping`: the volumes are locked, so the scheduler takes their units off the machine `from`.
 * 3. `copying`: the machine completes the tree.
 * 4. `installing`: it hands the tree to its engine.
 * 5. `starting`: one transaction has changed the owner and ended the lock. The old data is set aside.
 * 6. `done`: the units have run, and the old data is deleted. After a failover or an import, it stays.
 *
 * An export is `ready` after `copying`, until its client has read it. The export of a set skips `stopping`.
 */
import { assertNever } from '../../base/assert.ts'
import { poolStateOf } from '../../base/machines/pool-state.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { StepReport, VolumeOperation, VolumeProblem } from '../records/schemas/volume.ts'

export type Phase = VolumeOperation['phase']

export interface OperationFacts {
  readonly from: MachineRecord | undefined
  readonly to: MachineRecord | undefined
  /** What the machine `to` has reported on the current phase. */
  readonly report: StepReport | undefined
  /** The records of all volumes still name this operation. */
  readonly ownsVolumes: boolean
  /** A unit has begun to use another volume beside them, which a move would leave behind. */
  readonly hasNewVolume: boolean
  /** A unit asks for a place in the pool, or the volumes keep an earlier policy. */
  readonly hasPolicy: boolean
  /** One of them says that its volume is missing. */
  readonly isDataMissing: boolean
  /** Since the commit, a volume was forgotten, imported or failed over. So the units may run without some old data. */
  readonly isSuperseded: boolean
  /** A row of a job or a one-off container works with the volumes, and would lose its work if it were stopped. */
  readonly hasTransientUser: boolean
  /** A unit that depends on their units has not passed its start hooks. False unless `awaitsDependents`. */
  readonly hasStartingDependent: boolean
  /** No unit that uses the volumes is placed on `from`, and none can still run there. */
  readonly areUnitsStopped: boolean
  /** At least one unit uses the volumes, and all that should run have been ready for a while. A set that replaces another one has a copy. */
  readonly areUnitsReady: boolean
  readonly nowMs: number
}

export type Step =
  | { readonly phase: Exclude<Phase, 'failed' | 'preparing'>; readonly deletesOldData?: true }
  | { readonly phase: 'failed'; readonly error: VolumeProblem }
  | { readonly phase: 'deleted' }

/** A machine may be lost for this long before its operations fail. */
const lostMsMax = 5000
/** The units must have run for this long before the old data is deleted. */
export const provenAfterMs = 30_000
/** An operation waits at most this long for its units to run, or for a client to read its export. */
const waitMsMax = 24 * 3_600_000
/** An export ends after this long if no download has begun, because its client may have been killed. */
export const unreadMsMax = 300_000
/** The record of an operation stays for this long after its end. Clients and machines read the outcome meanwhile. */
export const endedKeptMs = 600_000

/** A move waits at most this long for the start hooks of other units, which may never succeed. */
const dependentsMsMax = 120_000

/** A drain starts replacements at once, and their hooks would fail while the move has stopped their dependency. */
export const awaitsDependents = (operation: VolumeOperation, nowMs: number): boolean =>
  operation.kind === 'move' &&
  operation.phase === 'preparing' &&
  !operation.outlastsLosses &&
  Math.abs(nowMs - operation.sinceMs) < dependentsMsMax

/** Whether the records of the volumes name the operation in this phase. */
export const holdsVolumes = (phase: Phase | 'deleted'): boolean =>
  ['preparing', 'stopping', 'copying', 'installing'].includes(phase)

/** A planned move that can still fail without harm. A failover may take its room, so it must ask for that room again. */
export const mayGiveWay = ({ kind, phase, outlastsLosses }: VolumeOperation): boolean =>
  kind === 'move' && !outlastsLosses && holdsVolumes(phase) && phase !== 'installing'

/** Whether the units of the volumes must not run in this phase. */
export const locksVolumes = ({ kind, set }: VolumeOperation, phase: Phase): boolean =>
  holdsVolumes(phase) && phase !== 'preparing' && !(kind === 'export' && set !== undefined)

export const isCommitted = ({ kind, phase }: VolumeOperation): boolean =>
  kind !== 'export' && (phase === 'starting' || phase === 'done')

/** Whether the new tree may lack data of the old one. */
export const losesData = ({ kind }: Pick<VolumeOperation, 'kind'>): boolean =>
  kind === 'failover' || kind === 'import'

/** Whether the stop of the units is still being counted. It ends when they are healthy again. */
export const awaitsHealth = (operation: VolumeOperation): boolean =>
  isCommitted(operation) && !losesData(operation) && operation.healthyMs === undefined

/** The machine may have replaced a part of its live data already, so its only way is forward. */
export const installsInPlace = ({ phase, from, to }: VolumeOperation): boolean =>
  phase === 'installing' && from === to

/** Undefined while the operation waits. */
export function nextStep(operation: VolumeOperation, facts: OperationFacts): Step | undefined {
  const { phase, kind, isCancelled, isRead, backupTask } = operation
  const error = holdsVolumes(phase) ? failureOf(operation, facts) : undefined
  if (error !== undefined) return { phase: 'failed', error }
  const isDone = facts.report?.isDone === true
  // The absolute value, because an earlier leader's clock may have been ahead.
  const ageMs = Math.abs(facts.nowMs - operation.sinceMs)
  switch (phase) {
    case 'preparing':
      if (!isDone || facts.hasStartingDependent) return undefined
      if (!locksVolumes(operation, 'stopping')) return { phase: 'copying' }
      return facts.hasTransientUser && facts.from?.status === 'ready'
        ? undefined
        : { phase: 'stopping' }
    case 'stopping':
      return facts.areUnitsStopped ? { phase: 'copying' } : undefined
    case 'copying':
      return isDone ? { phase: kind === 'export' ? 'ready' : 'installing' } : undefined
    case 'installing':
      return isDone ? { phase: 'starting' } : undefined
    case 'starting':
      if (losesData(operation) || facts.isSuperseded || ageMs > waitMsMax) return { phase: 'done' }
      if (!facts.areUnitsReady || ageMs < provenAfterMs) return undefined
      return { phase: 'done', deletesOldData: true }
    case 'ready':
      return isCancelled || ageMs > (isRead || backupTask ? waitMsMax : unreadMsMax)
        ? { phase: 'done' }
        : undefined
    case 'done':
      return ageMs > endedKeptMs ? { phase: 'deleted' } : undefined
    case 'failed': {
      // The next drain or update must not take an operation that it has not begun for its own failure.
      const isNeedless = operation.error?.hasDrainEnded || (kind === 'pool' && !facts.hasPolicy)
      return ageMs > endedKeptMs || isNeedless ? { phase: 'deleted' } : undefined
    }
    default:
      return assertNever(phase)
  }
}

function failureOf(operation: VolumeOperation, facts: OperationFacts): VolumeProblem | undefined {
  const { kind, phase, volumes, imported } = operation
  const interrupted = (message: string) => ({ code: 'JGD_VOLUME_INTERRUPTED', message })
  if (installsInPlace(operation)) {
    if (facts.to === undefined || facts.to.status === 'left')
      return interrupted('its machine has left')
    if (facts.ownsVolumes) return undefined
    if (facts.to.status === 'lost') return interrupted(`${facts.to.name} is lost`)
  }
  if (!facts.ownsVolumes) return interrupted('a volume was forgotten')
  if (operation.isCancelled === true) {
    // A client also cancels when its transfer has failed.
    return interrupted(
      facts.to?.status === 'lost' ? `${facts.to.name} is lost` : 'it was cancelled',
    )
  }
  if (facts.report?.error !== undefined) return facts.report.error
  if (kind === 'move' && facts.hasNewVolume) return interrupted('another volume was added')
  if (kind === 'pool' && !facts.hasPolicy) return interrupted('no unit asks for the pool any more')
  const { from, to, nowMs } = facts
  const isUndrained = from?.status === 'ready' && (!from.drain || from.drain.volumes === 'none')
  const isForDrain = kind === 'move' && operation.isAutomatic && !operation.outlastsLosses
  if (isForDrain && isUndrained && phase !== 'installing')
    return { ...interrupted('the drain has ended'), hasDrainEnded: true }
  if (
    kind === 'failover' &&
    from?.status === 'ready' &&
    !facts.isDataMissing &&
    poolStateOf(from) !== 'broken'
  )
    return interrupted(`${from.name} is back`)
  const readsSource = kind !== 'failover' && imported.length < volumes.length
  for (const machine of readsSource && phase !== 'installing' ? [from, to] : [to]) {
    if (machine === undefined) return interrupted('its machine has left')
    const waitsLonger = operation.outlastsLosses && machine === from
    const limitMs = (waitsLonger ? operation.policy?.failover?.afterMs : undefined) ?? lostMsMax
    if (machine.status !== 'ready' && Math.abs(nowMs - machine.statusSinceMs) > limitMs)
      return interrupted(`${machine.name} is ${machine.status}`)
  }
  return undefined
}

/**
 * Whether the leader must wait before it repeats an operation that has failed. The pause is long if the attempt has
 * stopped the units, unless they are down anyway: they wait for a failover, or for the pool.
 */
export const isInBackoff = (operation: VolumeOperation, nowMs: number): boolean =>
  Math.abs(nowMs - operation.sinceMs) < backoffMsOf(operation)

function backoffMsOf({ kind, stoppedMs, earlierFailures = 0 }: VolumeOperation): number {
  if (kind === 'move') return stoppedMs === undefined ? 15_000 : endedKeptMs
  // Each such attempt copies the data again.
  if (kind === 'pool' && stoppedMs !== undefined)
    return Math.min(5000 * (earlierFailures + 1), 60_000)
  return 5000
}

/** Why the volume does not get into the pool. A first failure is left to the next attempt if it has stopped nothing, or was a mere interruption. */
export function poolFailureOf(
  volume: string,
  operations: readonly VolumeOperation[],
): VolumeProblem | undefined {
  const failed = operations.find(
    ({ kind, phase, volumes }) => kind === 'pool' && phase === 'failed' && volumes.includes(volume),
  )
  // The volume only waits until other operations have ended.
  if (failed === undefined || failed.error?.code === 'JGD_TOO_MANY') return undefined
  const { error, earlierFailures = 0, isCancelled, stoppedMs } = failed
  if (earlierFailures > 0 || isCancelled) return error
  return stoppedMs === undefined || error?.code === 'JGD_VOLUME_INTERRUPTED' ? undefined : error
}
