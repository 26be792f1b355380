/** Which files a restricted worker may read from other machines: only those that it needs itself. */
import { assertNever } from '../../base/assert.ts'
import { readWorkerImage } from '../cluster-state/machine-images.ts'
import type { RecordReader } from '../cluster-state/record-access.ts'
import { startableUnits } from '../cluster-state/startable-units.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { readUpgrades } from '../cluster-state/maintenance.ts'

/**
 * A node keeps the kinds apart, because they have different readers: a machine that boots may download any boot file,
 * but no blob.
 */
export const fileKinds = ['blob', 'boot-file', 'binary'] as const
export type FileKind = (typeof fileKinds)[number]

export interface FileId {
  readonly kind: FileKind
  readonly sha256: string
}

export async function mayWorkerRead(
  store: RecordReader,
  machine: string,
  { kind, sha256 }: FileId,
): Promise<boolean> {
  switch (kind) {
    case 'blob':
      for await (const unit of startableUnits(store, machine)) {
        if (unitFileOf(unit).blobs.includes(sha256)) return true
      }
      return false
    case 'boot-file': {
      const image = await readWorkerImage(store, machine)
      return image?.files.some((file) => file.sha256 === sha256) === true
    }
    case 'binary': {
      const releases = (await readUpgrades(store)).flatMap(({ to, from }) => [to, from])
      const binaries = releases.flatMap((release) => release.binaries ?? [])
      return binaries.some((binary) => binary.sha256 === sha256)
    }
    default:
      return assertNever(kind)
  }
}
