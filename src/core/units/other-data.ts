/** Finds the data of a unit that is not in a plain volume of one machine. Backups cannot have it, and so they name it. */
import type { OtherData } from '../../base/backups/omissions.ts'
import type { BlobMount } from '../../base/units/blobs.ts'
import { tiedPathsOf } from './sections/host-paths.ts'
import type { ContainerUnitSpec } from './types.ts'

interface Mounted {
  /** See `writableDataPathsOf`. */
  readonly dataPaths: readonly string[]
  /** See `driverVolumesOf`. */
  readonly driverVolumes: readonly string[]
  readonly perMachineVolumes?: readonly string[] | undefined
  readonly blobMounts?: readonly BlobMount[]
}

export function readOtherData(
  { dataPaths, driverVolumes, perMachineVolumes = [], blobMounts = [] }: Mounted,
  unit: Pick<ContainerUnitSpec, 'disposablePaths'>,
): Pick<ContainerUnitSpec, 'otherData'> {
  const wanted = tiedPathsOf(dataPaths, { untiedPaths: unit.disposablePaths ?? [] })
  const written = blobMounts.filter(({ isReadOnly }) => !isReadOnly)
  const otherData = [
    ...dataPaths.map((path): OtherData => ({
      reason: wanted.includes(path) ? 'host-path' : 'disposable',
      path,
    })),
    ...written.map(({ target }): OtherData => ({ reason: 'uploaded', path: target })),
    ...driverVolumes.map((volume): OtherData => ({ reason: 'driver', volume })),
    ...perMachineVolumes.map((volume): OtherData => ({ reason: 'per-machine', volume })),
  ]
  return otherData.length === 0 ? {} : { otherData }
}
