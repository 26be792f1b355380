/** This file defines how unit files refer to blobs. */
import { type Architecture, parseArchitecture } from '../machines/architecture.ts'

/** `--mount type=blob,source=DIGEST,target=PATH[,readonly]` */
export interface BlobMount {
  /** 64 lower-case hex digits. */
  readonly digest: string
  /** The absolute path in the container. */
  readonly target: string
  readonly isReadOnly: boolean
}

const privilegedSuffix = '.privileged'

/**
 * The name of an unpacked copy of a blob. Containers can write to their copy, and every `deploy` token may mount any
 * blob. To keep unprivileged units from changing the files of privileged ones, there are two copies: privileged units
 * share one, and all other units share the other.
 */
export const copyName = (digest: string, isPrivileged: boolean): string =>
  isPrivileged ? `${digest}${privilegedSuffix}` : digest

export const digestOfCopy = (copy: string): string =>
  copy.endsWith(privilegedSuffix) ? copy.slice(0, -privilegedSuffix.length) : copy

/** No registry's name ends in `.invalid` (RFC 6761), so an engine cannot pull a different image under this name. */
const blobRegistry = 'blob.jangada.invalid'

/** The name of the container image that is stored in the blob `digest`. `name` is only there for readability. */
export const blobImageName = (name: string, architecture: Architecture, digest: string): string =>
  `${blobRegistry}/${architecture}/${name}:${digest}`

/** The architecture in a `blobImageName`. Undefined for another name. */
export function architectureOfBuiltImage(image: string): Architecture | undefined {
  const [registry, architecture = ''] = image.split('/')
  return registry === blobRegistry ? parseArchitecture(architecture) : undefined
}

/**
 * The digest of the blob that holds the image. Undefined for an image of a registry. The name of a blob's image
 * counts behind any prefix too, because the engine drops the prefix `docker.io/` when it looks up a name.
 */
export const blobOfImage = (image: string): string | undefined =>
  `/${image}`.includes(`/${blobRegistry}/`) ? /:([0-9a-f]{64})$/.exec(image)?.[1] : undefined

/** Shortens the name of an image that is stored in a blob. Other names stay as they are. */
export const readableImageName = (image: string): string =>
  blobOfImage(image) === undefined
    ? image
    : image.slice(image.lastIndexOf('/') + 1, image.lastIndexOf(':'))

const builtImagePattern = /blob\.jangada\.invalid\/[\w./-]{1,300}:[0-9a-f]{64}/g

export const withReadableImages = (text: string): string =>
  text.replace(builtImagePattern, readableImageName)

/** Like `withReadableImages`, for texts in which two builds must differ: `shop-web (build 3f9a1c07b2e4)`. */
export const withBuildIds = (text: string): string =>
  text.replace(
    builtImagePattern,
    (image) => `${readableImageName(image)} (build ${blobOfImage(image)?.slice(0, 12)})`,
  )

/** The owner and the permissions of a file. */
export interface FileAccess {
  readonly mode: number
  readonly uid: number
  readonly gid: number
}

/** The files or the text that a client packs into a blob. */
export type BlobSource =
  /** A file or directory for a mount. Without `access`, each file keeps its owner and permissions. */
  | {
      readonly kind: 'path'
      readonly origin: string
      readonly path: string
      readonly access?: FileAccess
    }
  | {
      readonly kind: 'text'
      readonly origin: string
      readonly text: string
      readonly access: FileAccess
    }
  /** The context of a build. `dockerfile` and `ignore` are the texts of the Dockerfile and of `.dockerignore`. */
  | {
      readonly kind: 'build'
      readonly path: string
      readonly dockerfile: string
      readonly ignore: string
    }

/**
 * The top-level entries in the archive of a mount. `content` is the file or directory that is mounted. `origin` is a
 * text that names the project and the path. Containers that mount the same blob share its files, so the archive
 * includes `origin`. Identical files from different places then get different digests.
 */
export const mountEntries = { origin: 'origin', content: 'content' } as const
/**
 * The first entry in the archive of a build, which is not part of the context. The context's files, directories and
 * symbolic links follow. Each directory comes right before its entries, which are sorted by the bytes of their names.
 */
export const dockerfileEntry = '.jangada.Dockerfile'
/** The maximum number of files, directories and links in the archive of a mount or a build. */
export const blobEntriesMax = 200_000
