/**
 * The images that a machine has pulled for its units, each with the time of its last use and the names that units use
 * for it. An image that is not listed was not pulled for a unit.
 */

export interface PulledImage {
  /** The digest of the image's configuration. */
  readonly id: string
  /** The names under which the agent pulled the image, in the engine's form; newest last. */
  readonly names: readonly string[]
  /** When the image was last pulled or used by a unit's container, on the machine's wall clock. */
  readonly lastUsedMs: number
}

/**
 * A pull in progress. If the agent never sees it finish, any new image under this name is attributed to the pull.
 */
export interface OngoingPull {
  readonly name: string
  /** The id of the image that had the name before the pull; absent if there was none. */
  readonly idBefore?: string
  /** By the machine's wall clock. */
  readonly begunMs: number
}

export interface PulledImages {
  /** Each id occurs once; at most `imagesMax`. */
  readonly images: readonly PulledImage[]
  /** Each name occurs once; at most `pullsMax`. */
  readonly pulls: readonly OngoingPull[]
}

export const noPulledImages: PulledImages = { images: [], pulls: [] }

/**
 * A disk holds this many images only if they are very small. Beyond this limit, the least recently used images are
 * forgotten, and stay on the disk.
 */
export const imagesMax = 4096
/** Leaves capacity for all concurrent pulls, plus abandoned pulls that no agent saw finish. */
export const pullsMax = 64
/**
 * The maximum number of names per image. Beyond this limit, the oldest names are forgotten. A forgotten name looks like
 * a user's tag, so the image is not removed while the engine still lists that name.
 */
export const namesMax = 16

/**
 * An engine ends a pull when it notices that the agent is gone. A pull that began longer ago than this
 * counts as ended.
 */
const abandonedPullMsMax = 600_000

/**
 * Records the start of a pull. If the agent never saw an earlier pull of the same name finish, any image from the
 * earlier pull counts as the result of the new pull.
 */
export function recordPullStart(
  known: PulledImages,
  { begunMs, ...pull }: OngoingPull,
): PulledImages {
  const earlier = known.pulls.find(({ name }) => name === pull.name)
  const others = known.pulls.filter((each) => each !== earlier)
  return { ...known, pulls: [...others, { ...(earlier ?? pull), begunMs }].slice(-pullsMax) }
}

/**
 * Checks an abandoned pull (one that no agent is waiting for), and records its end if it is over. `idNow` is the id of
 * the image that has the name now. If this image is not new, the engine might still be pulling, so the pull stays in
 * the list until `abandonedPullMsMax` has passed.
 */
export function recordAbandonedPull(
  known: PulledImages,
  pull: OngoingPull,
  idNow: string | undefined,
  nowMs: number,
): PulledImages {
  const hasNewImage = idNow !== undefined && idNow !== pull.idBefore
  if (hasNewImage || Math.abs(nowMs - pull.begunMs) > abandonedPullMsMax) {
    return recordPullEnd(known, pull.name, idNow, nowMs)
  }
  return known
}

/**
 * Records the end of a pull, successful or not. `idAfter` is the id of the image that has the name now. If
 * the same image had the name before the pull, the pull did not download it. The image is then not added to the
 * list, and so never removed.
 */
export function recordPullEnd(
  known: PulledImages,
  name: string,
  idAfter: string | undefined,
  nowMs: number,
): PulledImages {
  const pull = known.pulls.find((each) => each.name === name)
  const pulls = known.pulls.filter((each) => each !== pull)
  if (pull === undefined || idAfter === undefined) return { ...known, pulls }
  const knownImage = known.images.find(({ id }) => id === idAfter)
  if (knownImage === undefined && idAfter === pull.idBefore) return { ...known, pulls }
  const names = [...(knownImage?.names ?? []).filter((each) => each !== name), name].slice(
    -namesMax,
  )
  const image = { id: idAfter, names, lastUsedMs: nowMs }
  const others = known.images.filter((each) => each !== knownImage)
  return { pulls, images: keepRecentlyUsed([...others, image]) }
}

const keepRecentlyUsed = (images: readonly PulledImage[]): readonly PulledImage[] =>
  images.length <= imagesMax
    ? images
    : images.toSorted((a, b) => b.lastUsedMs - a.lastUsedMs).slice(0, imagesMax)

/** Records that unit containers are using these images now. Returns the same object if none of the images is known. */
export function recordImageUse(
  known: PulledImages,
  ids: ReadonlySet<string>,
  nowMs: number,
): PulledImages {
  if (!known.images.some(({ id }) => ids.has(id))) return known
  const withNewTime = (image: PulledImage): PulledImage => ({ ...image, lastUsedMs: nowMs })
  return {
    ...known,
    images: known.images.map((each) => (ids.has(each.id) ? withNewTime(each) : each)),
  }
}

/** Corrects times after the clock was set back: no image was last used later than now. */
export function clampLastUsed(known: PulledImages, nowMs: number): PulledImages {
  if (known.images.every(({ lastUsedMs }) => lastUsedMs <= nowMs)) return known
  const clamped = ({ lastUsedMs, ...image }: PulledImage): PulledImage => {
    return { ...image, lastUsedMs: Math.min(lastUsedMs, nowMs) }
  }
  return { ...known, images: known.images.map(clamped) }
}

/** Forgets the images that the engine no longer has. */
export const forgetRemovedImages = (
  known: PulledImages,
  removedIds: ReadonlySet<string>,
): PulledImages => ({
  ...known,
  images: known.images.filter(({ id }) => !removedIds.has(id)),
})
