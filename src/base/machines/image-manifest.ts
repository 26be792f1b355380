/**
 * The manifest of a system image: `manifest.json`, the first file of the archive. `tools/image` writes it and
 * `node/assets` reads it.
 */
import { toHex, utf8 } from '../encoding/bytes.ts'
import { sha1 } from '../encoding/sha1.ts'
import { JangadaError } from '../errors.ts'
import { type Architecture, architectures, withArchitecture } from './architecture.ts'
import { isKernelArgument } from './kernel-argument.ts'

/** The version of the image format. It is increased when earlier releases cannot boot from new images. */
export const imageFormat = 1

/** Limited because a manifest is read into memory as a whole. */
export const manifestBytesMax = 64 * 1024
export const imageFilesMax = 16
/** The limit for each file of an image. */
const imageFileBytesMax = 4 * 1024 * 1024 * 1024
const fieldCharactersMax = 512

export interface ImageManifest {
  readonly format: typeof imageFormat
  /**
   * The name by which boot profiles select the image, such as `jangada`. A later import with the same name replaces the
   * image.
   */
  readonly name: string
  /** Consists of the product's version, the kernel's version and a digest of the build inputs. */
  readonly version: string
  /** The kernel version, as `uname -r` prints it. */
  readonly kernel: string
  readonly architecture: Architecture
  /**
   * Kernel arguments that the image needs on every machine. Contains nothing about a cluster or a machine. In the
   * image of another operating system, `{{NAME}}` stands for the URL of the file with this name.
   */
  readonly bootArguments: string
  /**
   * Present when the image contains an operating system other than Jangada's. Machines that boot it do not join the
   * cluster.
   */
  readonly joins?: false
  /** In the order of the archive. See `imageFileNames`. */
  readonly files: readonly ImageFile[]
}

export interface ImageFile {
  readonly name: string
  /** 64 lower-case hex digits. */
  readonly sha256: string
  readonly size: number
}

/**
 * Every image has these files. A manifest without one of them is refused. The image of another operating system needs
 * only the first two, and may have more files with any names.
 */
export const imageFileNames = ['vmlinuz', 'initrd.img', 'root.squashfs'] as const
const otherSystemFileNames = imageFileNames.slice(0, 2)

const plainName = /^[a-z0-9][a-z0-9._-]{0,63}$/
const digest = /^[0-9a-f]{64}$/

/** Whether the name is safe as a file name and in a URL. `none` is reserved: in a profile it means "no image". */
export const isImageName = (text: string): boolean => plainName.test(text) && text !== 'none'

/**
 * The name under which the cluster stores an image for an architecture: `NAME` for amd64, and `NAME-arm64`. `name` may
 * be either of them, and may end in `.next` or `.previous`.
 */
export const imageNameFor = (name: string, architecture: Architecture): string =>
  name.replace(/(?:-arm64)*(?=(?:\.next|\.previous|)$)/, withArchitecture('', architecture))

export const isSha256 = (text: string): boolean => digest.test(text)

/** Throws `JGD_IMAGE_FORMAT` unless `text` is a complete manifest of format 1. The error names the invalid field. */
export function parseImageManifest(text: string): ImageManifest {
  const value = parseObject(text)
  if (value['format'] !== imageFormat) {
    throw invalidManifestError(
      `its format is ${String(value['format'])}, and this version reads ${imageFormat}`,
    )
  }
  const name = textField(value, 'name')
  if (!isImageName(name)) throw invalidManifestError(`its name is ${JSON.stringify(name)}`)
  const architecture = architectures.find((each) => each === value['architecture'])
  if (architecture === undefined)
    throw invalidManifestError(`its architecture is not ${architectures.join(' or ')}`)
  const bootArguments = textField(value, 'bootArguments')
  if (!/^[\x20-\x7e]*$/.test(bootArguments))
    throw invalidManifestError('its bootArguments have invalid characters')
  const joins = value['joins'] !== false
  const files = parseFiles(value['files'], joins ? imageFileNames : otherSystemFileNames)
  if (!joins) validateArguments(bootArguments, files)
  return {
    format: imageFormat,
    name,
    version: textField(value, 'version'),
    kernel: textField(value, 'kernel'),
    architecture,
    bootArguments,
    ...(joins ? {} : { joins }),
    files,
  }
}

/** The digest of the root image. Undefined for another operating system. */
export const rootImageOf = ({ files, joins }: ImageManifest): string | undefined =>
  joins === false ? undefined : files.find(({ name }) => name === 'root.squashfs')?.sha256

/** The kernel arguments and the digests of the files, as one text. Images with the same text boot the same system. */
export const imageContentOf = ({ bootArguments, files }: ImageManifest): string =>
  [bootArguments, ...files.map(({ name, sha256 }) => `${name} ${sha256}`).toSorted()].join('\n')

/**
 * The id of an image: 32 hex digits. `content` is the result of `imageContentOf`. The id only tells images apart, so
 * SHA-1 is enough: each file is checked against its own SHA-256.
 */
export const toImageId = (content: string): string => toHex(sha1(utf8(content))).slice(0, 32)

export const imageIdOf = (manifest: ImageManifest): string => toImageId(imageContentOf(manifest))

/** The form of the kernel argument `jangada.image_date`, such as `2026-12-31`. */
export const isoDay = /^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])$/

/** The whole days since `imageDate`. */
export const imageAgeDays = (imageDate: string, wallMs: number): number =>
  Math.max(0, Math.floor((wallMs - Date.parse(imageDate)) / 86_400_000))

/** The days of the images that ready machines run, the oldest first, and the number of machines that run each. */
export function runningImages(
  machines: Iterable<{ readonly status: string; readonly imageDate?: string }>,
): readonly { readonly date: string; readonly machines: number }[] {
  const counts = new Map<string, number>()
  for (const { status, imageDate } of machines)
    if (status === 'ready' && imageDate !== undefined)
      counts.set(imageDate, (counts.get(imageDate) ?? 0) + 1)
  return [...counts.keys()].toSorted().map((date) => ({ date, machines: counts.get(date) ?? 0 }))
}

/** Identifies a Jangada system image. */
export interface ImageIdentity {
  /** The digest of the root image. */
  readonly rootImage: string
  /** See `toImageId`. */
  readonly imageId: string
}

/** Undefined for another operating system. */
export function imageIdentityOf(manifest: ImageManifest): ImageIdentity | undefined {
  const rootImage = rootImageOf(manifest)
  return rootImage === undefined ? undefined : { rootImage, imageId: imageIdOf(manifest) }
}

export const matchesImage = (a: Partial<ImageIdentity> | undefined, b: ImageIdentity): boolean =>
  a?.rootImage === b.rootImage && a.imageId === b.imageId

/** Replaces each `{{NAME}}` in an image's kernel arguments with the URL of that file. */
export const withFileUrls = (
  bootArguments: string,
  urlOf: (name: string) => string | undefined,
): string => bootArguments.replace(/\{\{([^{}]*)\}\}/g, (text, name: string) => urlOf(name) ?? text)

/**
 * Validates the kernel arguments of another operating system, because they are operator input and end up in the boot
 * script.
 */
function validateArguments(bootArguments: string, files: readonly ImageFile[]): void {
  const names = new Set(files.map(({ name }) => name))
  const text = withFileUrls(bootArguments, (name) => (names.has(name) ? 'x' : undefined))
  const invalidWord = text.split(' ').find((word) => word !== '' && !isKernelArgument(word))
  if (invalidWord === undefined) return
  const [, name] = /\{\{([^{}]*)\}\}/.exec(invalidWord) ?? []
  throw invalidManifestError(
    name === undefined ? `it has the kernel argument ${invalidWord}` : `it has no file ${name}`,
  )
}

function parseObject(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text)
    if (isObject(value)) return value
  } catch (cause) {
    throw invalidManifestError('it is not valid JSON', cause)
  }
  throw invalidManifestError('it is not a JSON object')
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

function textField(value: Record<string, unknown>, field: string): string {
  const text = value[field]
  if (typeof text !== 'string' || text.length > fieldCharactersMax) {
    throw invalidManifestError(`its ${field} is missing or too long`)
  }
  return text
}

function parseFiles(value: unknown, needed: readonly string[]): readonly ImageFile[] {
  if (!Array.isArray(value) || value.length > imageFilesMax) {
    throw invalidManifestError(`its files are not a list, or more than ${imageFilesMax}`)
  }
  const files = value.map(parseFile)
  const names = new Set(files.map((file) => file.name))
  if (names.size !== files.length) throw invalidManifestError('it names a file twice')
  for (const name of needed)
    if (!names.has(name)) throw invalidManifestError(`it does not list ${name}`)
  return files
}

function parseFile(value: unknown): ImageFile {
  if (!isObject(value)) throw invalidManifestError('a file is not an object')
  const { name, sha256, size } = value
  if (typeof name !== 'string' || !isImageName(name))
    throw invalidManifestError('a file name is missing or has invalid characters')
  if (typeof sha256 !== 'string' || !isSha256(sha256))
    throw invalidManifestError(`${name} has no sha256`)
  if (!Number.isSafeInteger(size) || (size as number) < 1 || (size as number) > imageFileBytesMax) {
    throw invalidManifestError(`${name} has no size between 1 byte and 4 GiB`)
  }
  return { name, sha256, size: size as number }
}

function invalidManifestError(problem: string, cause?: unknown): JangadaError {
  return new JangadaError('JGD_IMAGE_FORMAT', `the manifest of the image is invalid: ${problem}`, {
    hint: 'import an image that was built with "jangada boot image build" of this version or an older one',
    ...(cause === undefined ? {} : { cause }),
  })
}

/** The input of `jangada boot image pack`. */
export interface PackOptions {
  readonly name: string
  readonly kernel: string
  readonly initramfs: string
  /** Other files that the system downloads. */
  readonly files: readonly string[]
  /** Kernel arguments. `{{NAME}}` stands for the URL of the file with this name. */
  readonly kernelArguments: string
  readonly output: string
}
