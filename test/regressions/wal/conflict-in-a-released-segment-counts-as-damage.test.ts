import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { index } from '../../../src/base/ids.ts'
import type { Disk } from '../../../src/ports/files/disk.ts'
import { Wal } from '../../../src/node/wal/wal.ts'
import {
  codeOf,
  entries,
  entry,
  newHardState,
  identity,
  newDisk,
  open,
  smallSegments,
  snapshotAt,
} from '../../node/wal/fixture.ts'

const segmentsOf = (disk: Disk): Promise<readonly string[]> => disk.list('wal/segments')

/**
 * Creates a log whose first segment is filled with entries of term 1. In the next segment, entries of term 2 replace
 * everything from index 4 onwards.
 */
async function logWithConflict(mount: Disk): Promise<{ readonly wal: Wal; readonly last: number }> {
  const { wal } = await Wal.create(mount, identity, smallSegments())
  await wal.append({ entries: entries(1, 3, 1), hardState: newHardState(1, 7, 3) })
  let last = 3
  // The segment after the one in use is preallocated.
  while ((await segmentsOf(mount)).length < 3) {
    last += 1
    await wal.append({ entries: [entry(last, 1, 300)] })
  }
  await wal.append({
    truncateFrom: index(4),
    entries: entries(4, 6, 2),
    hardState: newHardState(2, 0, 3),
  })
  return { wal, last }
}

/**
 * A partitioned leader had filled a segment with entries that no other member accepted. The entries of the
 * next leader replaced them in the following segment. Once a snapshot covered the replaced entries, the full
 * segment was released. At the next start, the member found replacements for entries that were no longer in any
 * segment. It mistook this for damage and set a good log aside, so the cluster could tolerate one fewer failure.
 */
t.test(
  'a log is not damaged after the segment with its replaced entries was released',
  async (t) => {
    const disk = newDisk()
    const mount = disk.mount()
    const { wal, last } = await logWithConflict(mount)
    t.ok(last > 6, 'the replaced entries are in the previous segment')
    await wal.append({ entries: entries(7, last + 4, 2), hardState: newHardState(2, 0, last + 4) })
    for (const at of [last + 2, last + 3])
      await wal.writeSnapshot(snapshotAt(at, 2), [utf8('state')])
    const segmentsBefore = await segmentsOf(mount)
    await wal.release(index(last + 2))
    t.not(
      (await segmentsOf(mount))[0],
      segmentsBefore[0],
      'the segment with the replaced entries is released',
    )

    disk.losePower()
    const reopened = await open(disk.mount(), smallSegments())
    t.equal(reopened.restored.snapshot.index, last + 3)
    t.same(reopened.restored.hardState, newHardState(2, 0, last + 4))
    t.same(reopened.restored.entries.at(-1), entry(last + 4, 2))
    await reopened.wal.append({ entries: [entry(last + 5, 2)] })
    await reopened.wal.close()
    t.same((await open(disk.mount(), smallSegments())).restored.entries.at(-1), entry(last + 5, 2))
  },
)

t.test('without a snapshot, a missing earlier segment is damage', async (t) => {
  const disk = newDisk()
  const { wal } = await logWithConflict(disk.mount())
  await wal.close()
  const mount = disk.mount()
  await mount.remove(`wal/segments/${(await segmentsOf(mount))[0]}`)
  t.equal(await codeOf(open(mount, smallSegments())), 'JGD_WAL_DAMAGED')
})
