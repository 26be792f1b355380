/** The names of an image that a revision has pinned. See `docs/decisions/workloads.md`. */

export interface PinnedImage {
  /** The image as the unit file names it. It decides the repository. */
  readonly name: string
  /** The registry's digest. It is the same for all architectures of an image. */
  readonly digest: string
  /** The id of the image on the machine that has reported the digest. */
  readonly id?: string
}

export const registryDigestPattern = '^sha256:[0-9a-f]{64}$'
const registryDigest = new RegExp(registryDigestPattern)
export const isRegistryDigest = (text: string): boolean => registryDigest.test(text)

const repositoryOf = (name: string): string => name.replace(/@.*/, '').replace(/:[^/]*$/, '')

/** The name under which an engine pulls exactly this image. */
export const digestName = ({ name, digest }: PinnedImage): string =>
  `${repositoryOf(name)}@${digest}`

/**
 * Keeps the registry's digest with a machine's copy of an image, where the engine would drop it: in `docker load`, and in
 * containerd's image store when the image's own tag moves.
 */
export const copyTag = ({ name, digest }: PinnedImage): string =>
  `${repositoryOf(name)}:jangada-${digest.slice('sha256:'.length)}`

const copyTagEnd = /:jangada-([0-9a-f]{64})$/
export const isCopyTag = (name: string): boolean => copyTagEnd.test(name)

/** The digest in a `digestName` or a `copyTag`. */
export function digestInName(name: string): string | undefined {
  const hex = (/@sha256:([0-9a-f]{64})$/.exec(name) ?? copyTagEnd.exec(name))?.[1]
  return hex === undefined ? undefined : `sha256:${hex}`
}

/** The id of a revision whose file has an earlier revision with another image. */
export const revisionWithDigest = (fileHash: string, digest: string): string =>
  `${fileHash}-${digest.slice('sha256:'.length).slice(0, 16)}`

/** The hash of the file of the revision with this id. */
export const fileHashOf = (revision: string): string => revision.replace(/-[0-9a-f]{16}$/, '')
