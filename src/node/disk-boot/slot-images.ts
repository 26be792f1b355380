/** The system images that a machine may store in its boot slots. */
import {
  type ImageFile,
  type ImageManifest,
  rootImageOf,
} from '../../base/machines/image-manifest.ts'
import { admissions, machines, profiles, systemImages } from '../../core/records/keyspace.ts'
import type { Assets } from '../assets/assets.ts'
import type { FileStream } from '../assets/stream-file.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { manifestOf, readImageToBoot } from '../cluster-state/image-versions.ts'
import { profileOfAdmitted } from '../cluster-state/machine-profile.ts'
import { readLocalRecord, type RecordReader } from '../cluster-state/record-access.ts'

export interface SlotImage {
  readonly manifest: ImageManifest
  readonly open: (file: ImageFile) => Promise<FileStream>
}

/** All functions, including those of a `SlotImage`, fail with JGD_ASSET_MISSING when a later attempt may succeed. */
export interface SlotImages {
  /**
   * The root image that the machine would get from a boot node now. Undefined if its profile names no Jangada system
   * image.
   */
  readonly nextRootImage: () => Promise<string | undefined>
  /** Undefined while the machine cannot read the image. */
  readonly find: (rootImage: string) => Promise<SlotImage | undefined>
}

/** The image that a machine of the cluster would get from a boot node now. Reads this node's copy of the store. */
export async function readNextImage(
  store: RecordReader,
  id: string,
): Promise<ImageManifest | undefined> {
  const admission = (await readLocalRecord(store, admissions, id))?.value
  const machine = (await readLocalRecord(store, machines, id))?.value
  if (admission === undefined || machine === undefined) return undefined
  const records = (await listRecords(store, profiles, 'local')).map(({ value }) => value)
  const { image } = profileOfAdmitted(records, admission, machine)
  if (image === undefined) return undefined
  const name = await readImageToBoot(store, image, { id })
  const manifest = manifestOf((await readLocalRecord(store, systemImages, name))?.value)
  return manifest?.joins === false ? undefined : manifest
}

/** Reads the images locally. A machine that may vote has copies of all of them. */
export const storedImages = (
  machineId: string,
  store: RecordReader,
  assets: Pick<Assets, 'images' | 'open'>,
): SlotImages => ({
  nextRootImage: async () => {
    const manifest = await readNextImage(store, machineId)
    return manifest && rootImageOf(manifest)
  },
  find: async (rootImage) => {
    const manifests = (await assets.images()).map(({ manifest }) => manifest)
    const manifest = manifests.find((each) => rootImageOf(each) === rootImage)
    return manifest && { manifest, open: ({ sha256 }) => assets.open(sha256) }
  },
})
