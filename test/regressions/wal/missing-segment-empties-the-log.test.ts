import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { Wal } from '../../../src/node/wal/wal.ts'
import {
  codeOf,
  entry,
  newHardState,
  identity,
  newDisk,
  open,
  smallSegments,
  snapshotAt,
} from '../../node/wal/fixture.ts'

/**
 * The segment after the one in use is preallocated. When the segment in use was missing, the log
 * seemed to contain only the empty next segment. So a member that had voted and acknowledged thirty entries
 * restarted under its old id, with only the state of its snapshot.
 */
t.test(
  'a log whose active segment is missing is refused, even if there is a snapshot',
  async (t) => {
    const disk = newDisk()
    const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
    await wal.append({ entries: [entry(1)], hardState: newHardState(1, 7, 1) })
    await wal.writeSnapshot(snapshotAt(1), [utf8('state')])
    for (let at = 2; at <= 30; at += 1) {
      await wal.append({ entries: [entry(at, 1, 300)], hardState: newHardState(1, 7, at - 1) })
    }
    await wal.close()
    const mount = disk.mount()
    const names = await mount.list('wal/segments')
    await mount.remove(`wal/segments/${names.at(-2)}`)
    t.equal(await codeOf(open(mount, smallSegments())), 'JGD_WAL_DAMAGED')
    t.equal(
      (await mount.list('wal/segments')).length,
      names.length - 1,
      'the other segments are kept',
    )
  },
)
