/**
 * The system images that a machine may store in its boot slots, the A/B copies of the operating system on its own disk.
 */
import { JangadaError } from '../../base/errors.ts'
import {
  type ImageFile,
  type ImageIdentity,
  imageIdentityOf,
  type ImageManifest,
  matchesImage,
} from '../../base/machines/image-manifest.ts'
import type { Assets } from '../assets/assets.ts'
import type { FileStream } from '../blobs/stream-file.ts'
import { readImageNames, readNextImage } from '../cluster-state/machine-images.ts'
import type { RecordReader } from '../cluster-state/record-access.ts'

export interface SlotImage {
  readonly manifest: ImageManifest
  readonly open: (file: ImageFile) => Promise<FileStream>
}

/** All functions, including those of a `SlotImage`, fail with JGD_ASSET_MISSING when a later attempt may succeed. */
export interface SlotImages {
  /**
   * The image that the machine would get from a boot node now. Undefined if its boot profile does not specify a
   * Jangada system image.
   */
  readonly nextImage: () => Promise<ImageIdentity | undefined>
  /** Undefined while the machine cannot read the image, or if the image does not belong to its profile. */
  readonly find: (image: ImageIdentity) => Promise<SlotImage | undefined>
}

/** Reads the images from this machine's own copies. A machine that may vote has copies of all images. */
export const storedImages = (
  machineId: string,
  store: RecordReader,
  assets: Pick<Assets, 'images' | 'open'>,
): SlotImages => ({
  nextImage: async () => {
    const manifest = await readNextImage(store, machineId)
    return manifest && imageIdentityOf(manifest)
  },
  find: async (image) => {
    // Search only the images of this machine's profile. The image of another profile may have the same root image, but
    // another kernel or initramfs.
    const names = await readImageNames(store, machineId).catch((cause: unknown) => {
      throw new JangadaError('JGD_ASSET_MISSING', "cannot read this machine's profile", { cause })
    })
    const manifests = (await assets.images()).map(({ manifest }) => manifest)
    const manifest = names
      .flatMap((name) => manifests.filter((each) => each.name === name))
      .find((each) => matchesImage(imageIdentityOf(each), image))
    return manifest && { manifest, open: ({ sha256 }) => assets.open(sha256) }
  },
})
