/** The bug: a round left out a new hole, so the copy kept the old data there (findings/btrfs-send-misses-a-hole.sh). */
import t from 'tap'
import type { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { SystemVolumeStore } from '../../../src/platform/volumes/volume-store.ts'
import { newId, signal } from '../../contract/volume-store.ts'
import { restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { copiedSet, poolMachine, round } from '../../support/pool-machines.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

/** Ends where the file's second block of metadata begins. */
const punchHole = String.raw`sync -f .
tree=$(btrfs inspect-internal dump-tree -t "$(btrfs inspect-internal rootid .)" "$(findmnt -fvno SOURCE -T .)")
edge=$(echo "$tree" | sed -n 's/^\tkey ([0-9]* EXTENT_DATA \([0-9]*\)).*/\1/p' | sed -n 2p)
fallocate --punch-hole --offset $((edge - 4096)) --length 4096 file`

for (const disk of ['ext4', 'btrfs with no-holes'] as const)
  await t.test(`a hole in a fragmented file reaches the standby, from ${disk}`, async (t) => {
    const owner = await poolMachine(t, disk, '2G')
    const standby = await poolMachine(t, 'ext4', '2G')
    await owner.inVolume('dd if=/dev/urandom of=file bs=8k count=900 oflag=direct')
    await round(owner, standby, 'first')
    await owner.inVolume(punchHole)
    await round(owner, standby, 'second', 'first')
    const tree = newId()
    await standby.store.createTree(tree, { set: copiedSet, id: 'second' })
    t.equal(await standby.inVolume('cksum file', tree), await owner.inVolume('cksum file'))
  })

await t.test("the operator's own btrfs gets no data if it has no-holes", async (t) => {
  const { disk } = await poolMachine(t, 'btrfs with no-holes', '2G')
  const info = async () => ({ DockerRootDir: `${disk}/engine` })
  const connection = { info } as unknown as DockerConnection
  const store = new SystemVolumeStore({ connection, poolDirectory: disk, signal })
  await t.rejects(store.reserve(true, 0), { code: 'JGD_COMMAND_FAILED', message: /no-holes/ })
  t.equal((await store.list()).pool, undefined)
})
