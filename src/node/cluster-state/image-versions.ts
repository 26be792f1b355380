/** Reads and renames the versions of a system image (`core/upgrade/image-versions.ts`). */
import { isJangadaError } from '../../base/errors.ts'
import { type ImageManifest, parseImageManifest } from '../../base/machines/image-manifest.ts'
import { machines, systemImages, upgrades } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { SystemImageRecord } from '../../core/records/schemas/boot.ts'
import type { Compare, Operation } from '../../core/store/types.ts'
import {
  bootsNextImage,
  type ImageRename,
  type ImageVersions,
  type VersionKind,
  versionName,
} from '../../core/upgrade/image-versions.ts'
import { readLocalRecord, type RecordReader, unchanged } from './record-access.ts'

export interface StoredVersions {
  readonly manifests: ImageVersions
  /**
   * Returns the parts of a transaction that renames the versions. The transaction succeeds only if the overwritten
   * versions have not changed since they were read.
   */
  readonly rename: (renames: readonly ImageRename[]) => {
    readonly compare: readonly Compare[]
    readonly operations: readonly Operation[]
  }
}

/** Returns undefined if there is no record, or if the image has an unknown format from a later release. */
export function manifestOf(record: SystemImageRecord | undefined): ImageManifest | undefined {
  try {
    return record && parseImageManifest(record.manifest)
  } catch (error) {
    if (isJangadaError(error, 'JGD_IMAGE_FORMAT')) return undefined
    throw error
  }
}

/** Reads this node's copy of the store. */
export async function readImageVersions(
  store: RecordReader,
  image: string,
): Promise<StoredVersions> {
  const read = (kind: VersionKind): Promise<Stored<SystemImageRecord> | undefined> =>
    readLocalRecord(store, systemImages, versionName(image, kind))
  const records = {
    current: await read('current'),
    next: await read('next'),
    previous: await read('previous'),
  }
  const manifests = {
    current: manifestOf(records.current?.value),
    next: manifestOf(records.next?.value),
    previous: manifestOf(records.previous?.value),
  }
  const keyOf = (kind: VersionKind): string => systemImages.key(versionName(image, kind))
  const toOperation = ({ to, from }: ImageRename): Operation => {
    const record = from && records[from]?.value
    if (from === undefined || record === undefined) return { kind: 'delete', key: keyOf(to) }
    const name = versionName(image, to)
    return systemImages.put(
      { ...record, manifest: JSON.stringify({ ...manifests[from], name }) },
      name,
    )
  }
  return {
    manifests,
    rename: (renames) => ({
      compare: renames.map(({ to }) => unchanged(keyOf(to), records[to])),
      operations: renames.map(toOperation),
    }),
  }
}

/**
 * The name of the image that a machine boots now, given that its boot profile specifies `image`. The result can differ
 * from `image` during an upgrade. Reads this node's copy of the store, so that a machine boots without a quorum.
 */
export async function readImageToBoot(
  store: RecordReader,
  image: string,
  /** The ids that the machine may have. */
  ids: readonly string[],
): Promise<string> {
  const upgrade = (await readLocalRecord(store, upgrades, 'current'))?.value
  if (upgrade?.image !== image || upgrade.state === 'done') return image
  const nextName = versionName(image, 'next')
  const next = manifestOf((await readLocalRecord(store, systemImages, nextName))?.value)
  for (const id of ids) {
    const record = (await readLocalRecord(store, machines, id))?.value
    if (record !== undefined && bootsNextImage(upgrade, next, record)) return nextName
  }
  return image
}
