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

  t.ok(bytes < 10_000, `${bytes} bytes are sent`)
  t.equal(
    await standby.inVolume('du -k *', tree),
    await owner.inVolume('du -k *'),
    'the holes stay',
  )
})

await t.test('zeros take no space on the standby, and files keep their size', async (t) => {
  const owner = await poolMachine(t, 'ext4', '2G')
  const standby = await poolMachine(t, 'ext4', '2G')
  await owner.inVolume('head -c 1M /dev/urandom | tee reserved >wiped; echo text >small')
  await round(owner, standby, 'first')
  await owner.inVolume(`fallocate -l 150M reserved
  dd if=/dev/zero of=wiped bs=5000 seek=1 count=100 conv=notrunc
  head -c 5000 /dev/zero >>small
  head -c 3000001 /dev/zero >new; sync new; cp --reflink new clone`)
  const bytes = await round(owner, standby, 'second', 'first')
  const tree = newId()
  await standby.store.createTree(tree, { set: copiedSet, id: 'second' })
  const describe = 'cksum *; stat -c "%n %a %y" *'
  t.equal(await standby.inVolume(describe, tree), await owner.inVolume(describe))
  t.ok(bytes < 500_000, `${bytes} bytes are sent`)
  t.ok(Number.parseInt(await standby.inVolume('du -sm', tree)) <= 3)
})
