import t from 'tap'
import { imageIdOf } from '../../../src/base/machines/image-manifest.ts'
import {
  bootsNextImage,
  renamesAtCompletion,
  renamesForRollback,
  requireImageIds,
  runsTargetImage,
  toRelease,
} from '../../../src/core/upgrade/image-versions.ts'
import { startUpgrade } from '../../../src/core/upgrade/requests.ts'
import { fakeSystemImage } from '../../sim/system-images.ts'

const imageWith = (byte: number) =>
  fakeSystemImage({ 'root.squashfs': Uint8Array.of(byte) }).manifest
const [old, next] = [imageWith(1), imageWith(2)]
const none = { current: undefined, next: undefined, previous: undefined }
const upgrade = startUpgrade(
  undefined,
  {
    image: 'jangada',
    to: toRelease(next),
    running: toRelease(old),
    source: '',
    intervalMs: 0,
    nowMs: 1,
  },
  { featureLevel: 5, lost: [] },
)

t.test('a machine boots the new image only once its turn has come', async (t) => {
  const machine = { id: 'n2', rootImage: upgrade.from.sha256 }
  t.notOk(bootsNextImage(upgrade, next, machine))
  const atItsTurn = { ...upgrade, machine: 'n2', turn: { stage: 'drain' } } as const
  t.ok(bootsNextImage(atItsTurn, next, machine))
  t.notOk(bootsNextImage(atItsTurn, undefined, machine), 'an operator has deleted the image')
  const upgraded = { ...machine, rootImage: upgrade.to.sha256 }
  t.ok(bootsNextImage({ ...upgrade, state: 'failed' }, next, upgraded))
  t.notOk(
    bootsNextImage({ ...upgrade, to: upgrade.from }, next, upgraded),
    'a rollback boots the old image',
  )
})

t.test('repeating an upgrade with the same file keeps the previous image', async (t) => {
  const keepsCurrent = (current: typeof old): boolean =>
    renamesAtCompletion(upgrade, { ...none, current, next }).some(({ to }) => to === 'previous')
  t.ok(keepsCurrent(old))
  t.notOk(keepsCurrent(next))
})

t.test('a rollback needs the previous image', async (t) => {
  const reverted = { to: upgrade.from }
  t.same(renamesForRollback(reverted, { ...none, current: old, next }), [])
  t.throws(() => renamesForRollback(reverted, { ...none, current: next }), {
    code: 'JGD_NOT_FOUND',
  })
})

t.test('an image that does not join the cluster cannot be the target of an upgrade', async (t) => {
  t.throws(() => toRelease({ ...next, joins: false }), { code: 'JGD_IMAGE_FORMAT' })
})

const quiet = { ...old, bootArguments: 'quiet' }
const toQuiet = { to: toRelease(quiet), from: toRelease(old) }
const rootImage = toQuiet.to.sha256

t.test('a machine runs the new image only if all parts of the image match', async (t) => {
  t.ok(runsTargetImage(toQuiet, { rootImage, imageId: imageIdOf(quiet) }))
  t.notOk(runsTargetImage(toQuiet, { rootImage, imageId: imageIdOf(old) }))
  t.same(renamesAtCompletion(toQuiet, { ...none, current: old, next: quiet })[0], {
    to: 'previous',
    from: 'current',
  })
})

t.test(
  'if two images share a root image, a machine without an image id runs the earlier one',
  async (t) => {
    t.notOk(runsTargetImage(toQuiet, { rootImage }))
    t.ok(runsTargetImage({ to: toQuiet.from, from: toQuiet.to, isBack: true }, { rootImage }))
    t.ok(runsTargetImage(upgrade, { rootImage: upgrade.to.sha256 }), 'the root image is enough')
  },
)

t.test('only root images are compared if an earlier release recorded the upgrade', async (t) => {
  const change = { to: { sha256: rootImage }, from: { sha256: upgrade.to.sha256 } }
  t.ok(runsTargetImage(change, { rootImage, imageId: imageIdOf(old) }))
})

t.test(
  'an upgrade that keeps the root image needs image id support on all ready machines',
  async (t) => {
    const earlier = { name: 'n1', status: 'ready' } as const
    t.throws(() => requireImageIds(toQuiet, [earlier]), { code: 'JGD_FEATURE_LEVEL' })
    t.doesNotThrow(() => requireImageIds(toQuiet, [{ ...earlier, supportsImageIds: true }]))
    t.doesNotThrow(() => requireImageIds(toQuiet, [{ ...earlier, status: 'lost' }]))
    t.doesNotThrow(() => requireImageIds(upgrade, [earlier]))
    t.doesNotThrow(
      () => requireImageIds({ ...toQuiet, to: toQuiet.from }, [earlier]),
      'the current image is a valid target, as some machines might lack it',
    )
  },
)
