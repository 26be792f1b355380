/** Finds the data that a unit writes, and that two containers could damage by writing to it at the same time. */
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { unknownPath } from './data-paths.ts'
import type { ContainerUnitSpec } from './types.ts'

/** The host paths that the unit writes to, unless they are disposable. */
export const writtenPathsOf = ({ otherData = [] }: ContainerUnitSpec): readonly string[] =>
  otherData.flatMap((each) =>
    each.reason === 'host-path' && each.path !== unknownPath ? each.path : [],
  )

export const writtenVolumesOf = ({
  needs,
  readOnlyVolumes = [],
}: ContainerUnitSpec): readonly string[] =>
  (needs.volumes ?? []).filter(
    (each) => !isHostPathsVolume(each) && !readOnlyVolumes.includes(each),
  )

/** Whether the unit has named volumes, and writes to none of them. */
export const onlyReadsVolumes = (spec: ContainerUnitSpec): boolean =>
  spec.readOnlyVolumes !== undefined && writtenVolumesOf(spec).length === 0

/** Volumes and host paths in one list. Only a path begins with `/`. */
export const writtenDataOf = (spec: ContainerUnitSpec): readonly string[] => [
  ...writtenVolumesOf(spec),
  ...writtenPathsOf(spec),
]
