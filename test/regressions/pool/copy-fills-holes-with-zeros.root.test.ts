/** The bug: after a small change to a sparse file, a round sent its holes as zeros, and the standby stored them. */
import t from 'tap'
import { newId } from '../../contract/volume-store.ts'
import { restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { copiedSet, poolMachine, round } from '../../support/pool-machines.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

await t.test('a discard and a truncated log reach the standby as holes', async (t) => {
  const owner = await poolMachine(t, 'ext4', '2G')
  const standby = await poolMachine(t, 'ext4', '2G')
  await owner.inVolume('head -c 1M /dev/urandom | tee image >log; truncate -s 50M image')
  await round(owner, standby, 'first')
  await owner.inVolume(`fallocate -p -o 1020K -l 4K image; truncate -s 60M image
  truncate -s 0 log; echo line | dd of=log bs=1M seek=1`)
  const bytes = await round(owner, standby, 'second', 'first')
  const tree = newId()
  await standby.store.createTree(tree, { set: copiedSet, id: 'second' })
  t.equal(await standby.inVolume('cksum *', tree), await owner.inVolume('cksum *'))

  const [major = 0, minor = 0] = (await owner.inVolume('uname -r')).split('.').map(Number)
  const skip = major * 100 + minor < 617 && 'they need Linux 6.17'
  t.ok(bytes < 10_000, `${bytes} bytes are sent`, { skip })
  t.equal(
    await standby.inVolume('du -k *', tree),
    await owner.inVolume('du -k *'),
    'the holes stay',
    { skip },
  )
})
