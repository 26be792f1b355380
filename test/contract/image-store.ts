/** The ids and names of images in Docker's two image stores. The agent relies on them to find the image of a revision. */
import type { Test } from 'tap'
import { copyTag, digestName } from '../../src/base/units/image-digests.ts'
import type { Containers } from '../../src/ports/engine/containers.ts'
import type { ImageArchives } from '../../src/ports/files/blobs.ts'
import type { ImageStoreKind } from '../sim/ports/engine/engine-images.ts'
import { pullOptions } from '../support/pull-options.ts'
import type { ContainersFixture } from './containers.ts'

export interface ImageStoreFixture {
  readonly kind: ImageStoreKind
  readonly engine: Containers
  readonly archives: Pick<ImageArchives, 'save' | 'load'>
  readonly run: ContainersFixture['run']
  /** A name in the registry. */
  readonly tag: string
  /** Gives `tag` to a new image in the registry. */
  readonly publish: () => Promise<void>
}

export async function imageStoreContract(t: Test, fixture: ImageStoreFixture): Promise<void> {
  const { kind, engine, archives, run, tag } = fixture
  const isClassic = kind === 'classic'
  const idOf = (reference: string) => run(engine.imageId(reference))
  const listedNames = async (id: string) =>
    (await run(engine.images())).find((each) => each.id === id)?.names
  const publishAndPull = async (by: 'tag' | 'digest') => {
    await fixture.publish()
    const pin = { name: tag, digest: (await run(engine.resolveImage(tag, 60_000))).digest }
    const reference = by === 'tag' ? tag : digestName(pin)
    await run(engine.pull(reference, pullOptions()))
    return { ...pin, id: (await idOf(reference))! }
  }

  const first = await publishAndPull('tag')
  t.equal(first.id === first.digest, !isClassic, "in containerd's store, the id is the digest")
  t.same(await run(engine.imageNames(tag)), [tag, digestName(first)])
  const byId = await idOf(digestName({ name: tag, digest: first.id }))
  t.equal(byId, isClassic ? undefined : first.id)

  const second = await publishAndPull('tag')
  t.equal(await idOf(first.id), first.id, 'the earlier image stays when its tag moves')
  t.equal(await idOf(digestName(first)), isClassic ? first.id : undefined)
  await run(engine.tagImage(first.id, copyTag(first)))
  t.equal(await idOf(digestName(first)), first.id, 'with any tag, it is found by its digest')
  await t.rejects(run(engine.tagImage(`sha256:${'0'.repeat(64)}`, tag)), { code: 'JGD_NOT_FOUND' })

  const third = await publishAndPull('digest')
  t.equal(await idOf(tag), second.id, 'a pull by digest does not move the tag')
  t.same(await listedNames(third.id), isClassic ? [] : [digestName(third)])
  await run(engine.tagImage(third.id, copyTag(third)))

  const { signal } = new AbortController()
  await run(archives.load(archives.save(first.id, signal), 'copy:1', signal))
  const copyId = (await idOf('copy:1'))!
  t.equal(copyId === first.id, isClassic, "in containerd's store, a copy has another id")
  const copyDigest = digestName({ name: 'copy', digest: copyId })
  t.equal(await idOf(copyDigest), isClassic ? undefined : copyId, 'although no registry has it')

  for (const id of new Set([first.id, second.id, third.id, copyId])) {
    await run(engine.removeImage(id, (await listedNames(id))!))
    t.equal(await idOf(id), undefined, 'an image is removed with all its names')
  }
}
