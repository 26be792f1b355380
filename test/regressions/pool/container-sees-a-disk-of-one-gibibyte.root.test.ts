/** The bug: the pool grew only when it was nearly full, so programs that ask for space first never made it grow. */
import t from 'tap'
import { roomOf } from '../../../src/platform/volumes/pool.ts'
import { restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { mebibyte, poolMachine } from '../../support/pool-machines.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

await t.test('a new volume has several GiB, and has them again after it has grown', async (t) => {
  const { store, inVolume, freeMebibytes } = await poolMachine(t, 'ext4', '60G')
  t.ok(freeMebibytes() >= 4096)
  await t.resolves(inVolume('fallocate -l 3G log'))
  await store.list()
  t.ok(freeMebibytes() >= 4096)
})

await t.test('the operator sets the room', async (t) => {
  const { inVolume } = await poolMachine(t, 'ext4', '60G', 20_480 * mebibyte)
  await t.resolves(inVolume('fallocate -l 20G log'))
})

for (const size of ['1G', '60G']) {
  await t.test(`a refused fallocate stops no other writer, on a disk of ${size}`, async (t) => {
    const { inVolume } = await poolMachine(t, 'ext4', size)
    await t.resolves(
      inVolume('! fallocate -l 100G log; mkdir $(seq 500); echo row >1/table; sync 1/table'),
    )
  })
}

await t.test(
  'a large pool is a quarter empty, and a small disk keeps most of its space',
  async (t) => {
    const gibibyte = 1024 * mebibyte
    const room = (used: number, free: number): number =>
      roomOf({ usedBytes: used * gibibyte, freeBytes: free * gibibyte }, undefined).min / gibibyte
    t.same([room(300, 900), room(300, 40), room(0, 8), room(0, 1)], [100, 10, 2, 0.5])
  },
)
