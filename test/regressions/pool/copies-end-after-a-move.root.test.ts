/** What btrfs does in `copies-end-after-a-move.sim.test.ts`. */
import t from 'tap'
import { newId } from '../../contract/volume-store.ts'
import { restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { copiedSet, poolMachine, round } from '../../support/pool-machines.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

await t.test('changes do not fit a file with chattr +C, until after a full copy', async (t) => {
  const old = await poolMachine(t, 'ext4', '2G')
  const owner = { ...(await poolMachine(t, 'ext4', '2G')), tree: newId() }
  await old.inVolume('touch table; chattr +C table; head -c 1M /dev/urandom >>table')
  await round(old, owner, 'moved')
  await owner.store.createTree(owner.tree, { set: copiedSet, id: 'moved' })
  await owner.inVolume('cp --reflink table copy', owner.tree)
  await t.rejects(round(owner, old, 'changes', 'moved'), { code: 'JGD_COMMAND_FAILED' })
  await t.resolves(round(owner, old, 'full'))
  await owner.inVolume('cp --reflink table another', owner.tree)
  t.ok((await round(owner, old, 'next', 'full')) < 10_000, 'changes fit the full copy')
})
