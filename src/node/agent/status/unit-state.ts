/** Builds the state that a machine reports for one unit. */
import { anonymousVolumePathsMax } from '../../../base/units/engine-facts.ts'
import type { MachineId, UnitName } from '../../../base/ids.ts'
import {
  hasHealthyContainer,
  hasRunningContainer,
  isActive,
  remainsAfterExit,
  startFaultOf,
} from '../../../base/units/run.ts'
import { engineWait } from '../../../base/units/waits.ts'
import { followRun } from '../../../core/reconcile/run-sequence.ts'
import type { DesiredUnit, UnitState, UnitHistory } from '../../../core/reconcile/types.ts'
import { textMax } from '../../../core/records/fields.ts'
import { type UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import { containerAddressesMax } from '../../../core/records/schemas/overlay.ts'

export interface StateContext {
  readonly machine: MachineId
  readonly history: UnitHistory | undefined
  readonly placed: DesiredUnit | undefined
  /** The state that was reported last, by this agent or by the previous one. */
  readonly lastReported: UnitStateRecord | undefined
  readonly bootId: string
  readonly wallMs: number
}

export function stateOf(
  unit: UnitName,
  unitState: UnitState,
  { machine, history, placed, lastReported, bootId, wallMs }: StateContext,
): UnitStateRecord {
  const { anonymousVolumePaths: seenPaths, startedMs, outlook, ...rest } = unitState
  // A container keeps running, and keeps its address and its readiness, while its engine does not answer.
  const isContainerStateUnknown = rest.run.state === 'unknown' && rest.containerId !== ''
  const wasReady =
    isContainerStateUnknown &&
    rest.addresses === undefined &&
    lastReported !== undefined &&
    hasHealthyContainer(lastReported)
  const run = rest.run.state === 'unknown' && wasReady ? { ...rest.run, wasReady } : rest.run
  const addresses = (
    unitState.addresses ?? (isContainerStateUnknown ? lastReported?.addresses : undefined)
  )?.slice(0, containerAddressesMax)
  // `KeepAnonymousVolumes=` keeps the data of a unit that does not run, so only a running container says that there is none.
  const paths =
    seenPaths ??
    (run.state === 'running' && isActive(rest) ? [] : lastReported?.anonymousVolumePaths)
  const anonymousVolumePaths = (paths ?? [])
    .slice(0, anonymousVolumePathsMax)
    .map((path) => path.slice(0, textMax))
  const hash = history?.hash ?? placed?.hash ?? lastReported?.hash ?? ''
  const hasEnded = run.state === 'exited' || run.state === 'failed-to-start' || rest.final
  const launchRevision = hasEnded ? placed?.launchRevision : undefined
  return {
    v: 1,
    unit,
    machine,
    generation: history?.generation ?? placed?.generation ?? lastReported?.generation ?? 0,
    hash,
    ...rest,
    ...followRun(lastReported, { ...rest, run, hash }, { wallMs, startedMs }),
    ...(anonymousVolumePaths.length > 0 && { anonymousVolumePaths }),
    ...(launchRevision !== undefined && { launchRevision }),
    ...(rest.backoff && { bootId }),
    ...(startFaultOf(rest) !== undefined && { retries: placed?.retries ?? 0 }),
    image: unitState.image.slice(0, textMax),
    message: [unitState.message, outlook].filter(Boolean).join('; ').slice(0, textMax),
    // With `RemainAfterExit=`, a unit stays `active (exited)` until the machine's next boot. So the report
    // includes the id of the boot during which the unit exited.
    ...(remainsAfterExit(unitState) && { bootId }),
    ...(addresses && { addresses, bootId }),
  }
}

/** What a unit is after a reboot, until the engine answers. Undefined if the reboot has ended nothing. */
export function stateAfterReboot(
  stored: UnitStateRecord,
  wallMs: number,
): UnitStateRecord | undefined {
  if (!isActive(stored) && !hasRunningContainer(stored) && !hasHealthyContainer(stored))
    return undefined
  const { v, unit, machine, generation, hash, restarts, isHostUnit, anonymousVolumePaths } = stored
  const run = { state: 'waiting', reason: engineWait.reason } as const
  const observed = { hash, restarts, run, containerId: '' }
  return {
    v,
    unit,
    machine,
    generation,
    ...observed,
    ...followRun(stored, observed, { wallMs }),
    ...(isHostUnit && { isHostUnit }),
    ...(anonymousVolumePaths && { anonymousVolumePaths }),
    image: '',
    imageDigest: '',
    message: engineWait.message,
  }
}
