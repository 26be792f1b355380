/** Builds the state that a machine reports for one unit. */
import type { MachineId, UnitName } from '../../../base/ids.ts'
import { healthAllowsTraffic } from '../../../base/units/serving.ts'
import type { DesiredUnit, UnitState, UnitHistory } from '../../../core/reconcile/types.ts'
import { textMax } from '../../../core/records/fields.ts'
import {
  anonymousVolumePathsMax,
  type UnitStateRecord,
} from '../../../core/records/schemas/unit.ts'
import { containerAddressesMax } from '../../../core/records/schemas/overlay.ts'

export interface StateContext {
  readonly machine: MachineId
  readonly history: UnitHistory | undefined
  readonly placed: DesiredUnit | undefined
  /** The state that was reported last. */
  readonly lastReported: UnitStateRecord | undefined
  readonly bootId: string
  readonly wallMs: number
}

export function stateOf(
  unit: UnitName,
  unitState: UnitState,
  { machine, history, placed, lastReported, bootId, wallMs }: StateContext,
): UnitStateRecord {
  const isSameState =
    lastReported?.active === unitState.active &&
    lastReported.sub === unitState.sub &&
    lastReported.containerId === unitState.containerId
  // A container keeps running, and keeps its address and its readiness, while its engine does not answer.
  const isContainerStateUnknown = unitState.active === 'unknown' && unitState.containerId !== ''
  const staysNotReady =
    isContainerStateUnknown && lastReported !== undefined && !healthAllowsTraffic(lastReported)
  const addresses = (
    unitState.addresses ?? (isContainerStateUnknown ? lastReported?.addresses : undefined)
  )?.slice(0, containerAddressesMax)
  // `KeepAnonymousVolumes=` keeps the data of a unit that does not run, so only a running container says that there is none.
  const { anonymousVolumePaths: seenPaths, ...rest } = unitState
  const paths = seenPaths ?? (rest.sub === 'running' ? [] : lastReported?.anonymousVolumePaths)
  const anonymousVolumePaths = (paths ?? [])
    .slice(0, anonymousVolumePathsMax)
    .map((path) => path.slice(0, textMax))
  return {
    v: 1,
    unit,
    machine,
    generation: history?.generation ?? placed?.generation ?? lastReported?.generation ?? 0,
    hash: history?.hash ?? placed?.hash ?? lastReported?.hash ?? '',
    ...rest,
    ...(anonymousVolumePaths.length > 0 && { anonymousVolumePaths }),
    ...(staysNotReady && { isNotReady: true }),
    image: unitState.image.slice(0, textMax),
    message: unitState.message.slice(0, textMax),
    // With `RemainAfterExit=`, a unit stays `active (exited)` until the machine's next boot. So the report
    // includes the id of the boot during which the unit exited.
    ...(unitState.sub === 'exited' && { bootId }),
    ...(addresses && { addresses, bootId }),
    sinceMs: isSameState ? lastReported.sinceMs : wallMs,
  }
}
