/** The bug: a snapshot could have the rename of a new file, but not its data. */
import t from 'tap'
import { restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { poolMachine } from '../../support/pool-machines.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

await t.test('a file that is replaced again and again has its data in each snapshot', async (t) => {
  const { inVolume, pool } = await poolMachine(t, 'ext4', '2G')
  const emptyFiles = await inVolume(`until [ -e stop ]; do echo text >new; mv new file; done &
  trap 'touch stop; wait' EXIT
  for at in $(seq 20); do btrfs -q subvolume snapshot -r .. "${pool}/copy-$at"; done
  find "${pool}"/copy-* -name file -empty`)
  t.equal(emptyFiles, '')
  t.match(
    await inVolume('findmnt -no OPTIONS -T .'),
    /,flushoncommit/,
    'also if the race is missed',
  )
})
