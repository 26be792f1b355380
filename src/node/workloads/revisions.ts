/** Chooses the revision for a file, and with it the image. See `docs/decisions/workloads.md`. */
import { JangadaError } from '../../base/errors.ts'
import { fileHashOf, revisionWithDigest } from '../../base/units/image-digests.ts'
import { isActive } from '../../base/units/run.ts'
import { serviceOf } from '../../base/units/services.ts'
import { revisions, states } from '../../core/records/keyspace.ts'
import type { RevisionRecord } from '../../core/records/schemas/service.ts'
import type { Containers } from '../../ports/engine/containers.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  type StoreContext,
  timeSlicedReader,
  unchanged,
} from '../cluster-state/record-access.ts'
import { pinnableImageIn } from '../cluster-state/unit-files.ts'

const resolveMs = 20_000
/** Registries limit the rate of requests. */
const concurrentResolvesMax = 8

/** The image that a service's tag has in the registry now. */
export interface NewestImage {
  readonly digest: string
  /** A container of the service runs another image. */
  readonly isMissingSomewhere: boolean
}

/**
 * Asks the registries, through this node's engine. `files` and the result are keyed by service. Leaves out the services whose
 * revisions pin no image. Rejects with JGD_IMAGE_PULL.
 */
export async function findNewestImages(
  context: StoreContext & Pick<Containers, 'resolveImage'>,
  files: ReadonlyMap<string, string>,
): Promise<ReadonlyMap<string, NewestImage>> {
  const tags = [...files].flatMap(([service, file]) => {
    const tag = pinnableImageIn(service, file)
    return tag === undefined ? [] : { service, tag }
  })
  if (tags.length === 0) return new Map()
  const digests = new Map<string, string>()
  const waiting = [...new Set(tags.map(({ tag }) => tag))]
  const resolveWaiting = async (): Promise<void> => {
    for (let tag = waiting.pop(); tag !== undefined; tag = waiting.pop())
      digests.set(tag, (await context.resolveImage(tag, resolveMs)).digest)
  }
  await Promise.all(Array.from({ length: concurrentResolvesMax }, resolveWaiting)).catch(
    (error: unknown) => {
      waiting.length = 0
      if (!(error instanceof JangadaError)) throw error
      throw new JangadaError(error.code, error.message, {
        hint: 'nothing has changed. Check the name, and whether this node can reach the registry. Leave out services whose images are in no registry',
      })
    },
  )
  const reported = await listRecords(timeSlicedReader(context), states, 'local')
  const running = Map.groupBy(
    reported.filter(({ value }) => isActive(value)),
    ({ value }) => serviceOf(value.unit),
  )
  return new Map(
    tags.map(({ service, tag }) => {
      const digest = digests.get(tag) ?? ''
      const others = running.get(service)?.some(({ value }) => value.registryDigest !== digest)
      return [service, { digest, isMissingSomewhere: others === true }]
    }),
  )
}

export interface RevisionRequest {
  readonly service: string
  readonly file: string
  /** The hash of `file`. */
  readonly hash: string
  /** The revisions that the new one follows, the most important first. */
  readonly bases: readonly (string | undefined)[]
  /** Older revisions of the service, the newest first. They give the image of a tag that no base names. */
  readonly older?: readonly string[]
  readonly newest?: NewestImage | undefined
}

/**
 * Without `newest`, an unchanged file keeps its revision, and a changed file keeps the image of a base that names the same
 * tag. The result may not be stored yet.
 */
export async function chooseRevision(
  { store }: Pick<StoreContext, 'store'>,
  { service, file, hash, bases, older = [], newest }: RevisionRequest,
): Promise<RevisionRecord> {
  const read = async (id: string | undefined): Promise<RevisionRecord | undefined> =>
    id === undefined ? undefined : (await readLocalRecord(store, revisions, service, id))?.value
  // Only a digest that a machine has proposed has an `id`. Other machines may have started with images from no registry.
  const fits = ({ id, image }: RevisionRecord): boolean =>
    newest === undefined ||
    (image?.digest === newest.digest &&
      !(id === hash && image.id !== undefined && newest.isMissingSomewhere))
  const same = await read(bases.find((id) => id !== undefined && fileHashOf(id) === hash))
  if (same !== undefined && fits(same)) return same
  const pins = []
  for (const id of new Set([...bases, ...older])) pins.push((await read(id))?.image ?? [])
  const name = newest !== undefined || pins.flat()[0] ? pinnableImageIn(service, file) : undefined
  const image =
    name !== undefined && newest !== undefined
      ? { name, digest: newest.digest }
      : pins.flat().find((each) => each.name === name)
  const plain = await read(hash)
  if (plain === undefined) return { v: 1, service, id: hash, file, ...(image && { image }) }
  if (image === undefined || (fits(plain) && (plain.image ?? image).digest === image.digest))
    return plain
  const id = revisionWithDigest(hash, image.digest)
  return (await read(id)) ?? { v: 1, service, id, file, image }
}

/**
 * Stores a revision. An existing one is written again, so that the rollout controller does not delete it at the same time.
 * That must not erase an image that it records meanwhile. The guard compares values, so that such writes do not conflict.
 */
export async function keepRevision(
  { store }: Pick<StoreContext, 'store'>,
  revision: RevisionRecord,
): Promise<Omit<Decision<void>, 'value'>> {
  const key = revisions.key(revision.service, revision.id)
  const stored = (await store.range({ key }, 'local')).items[0]?.value
  return {
    compare: [stored ? { target: 'value', key, is: '=', to: stored } : unchanged(key, undefined)],
    then: [{ kind: 'put', key, value: stored ?? revisions.encode(revision) }],
  }
}
