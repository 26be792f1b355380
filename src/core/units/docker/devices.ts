/** Finds the devices that a `docker run` line needs. They restrict the unit's placement. */
import { isReportedDevice } from '../../../base/machines/devices.ts'
import type { HostConfig } from '../../../base/units/container-spec.ts'
import { normalizeTarget } from './volumes.ts'

/** Sorted, without duplicates. Leaves out the paths that machines do not report. */
export function neededDevicesOf({ Devices = [] }: HostConfig): string[] {
  const paths = Devices.map(({ PathOnHost }) => normalizeTarget(PathOnHost))
  return [...new Set(paths.filter(isReportedDevice))].toSorted()
}
