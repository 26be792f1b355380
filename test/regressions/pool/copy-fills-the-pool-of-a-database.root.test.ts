/** The bug: a standby received until its pool was full, and the volumes in use there got "No space left on device". */
import t from 'tap'
import { newId, signal } from '../../contract/volume-store.ts'
import { restartInOwnMountNamespace } from '../../support/loop-disk.ts'
import { mebibyte, poolMachine, round } from '../../support/pool-machines.ts'

restartInOwnMountNamespace(import.meta.filename)
t.setTimeout(300_000)

const noSpace = { code: 'JGD_VOLUME_NO_SPACE' }
const stopped = { ...noSpace, message: /keeps the rest for the volumes in use/ }
const database =
  'until [ -e stop ]; do kill -0 $PPID; dd if=/dev/zero of=table bs=1M count=1 conv=fsync status=none; sleep 0.02; done'

for (const type of ['ext4', 'btrfs'] as const) {
  await t.test(`a database writes beside a copy that does not fit, on ${type}`, async (t) => {
    const owner = await poolMachine(t, 'btrfs', '2G')
    const standby = await poolMachine(t, type, '400M')
    await round(owner, standby, 'first')
    await owner.inVolume('head -c 400M /dev/urandom >large')
    const writes = t.resolves(standby.inVolume(database), 'no write fails')
    for (const id of ['second', 'third'])
      await t.rejects(round(owner, standby, id, 'first'), stopped)
    await standby.inVolume('touch stop')
    await writes
    await owner.inVolume('rm large')
    await t.resolves(round(owner, standby, 'fourth', 'first'), 'the copies go on')
  })
}

await t.test('moves, imports and small rounds leave room too', async (t) => {
  const owner = await poolMachine(t, 'btrfs', '2G')
  const target = await poolMachine(t, 'ext4', '400M')
  const leave = (mebibytes: number) =>
    target.inVolume(
      `fallocate -l ${Math.floor(target.freeMebibytes() - mebibytes)}M ${newId()}; sync -f .`,
    )
  await leave(22)
  await t.resolves(round(owner, target, 'first'))
  await t.rejects(target.store.reserve(true, 10 * mebibyte), noSpace)
  await owner.inVolume('head -c 20M /dev/urandom >large')
  for (const isPooled of [true, false]) {
    const archive = owner.store.readVolume('data', owner.tree, signal)
    const volume = { name: 'data', labels: {} }
    await t.rejects(
      target.store.writeVolume({ id: newId(), isPooled }, volume, archive, signal),
      stopped,
    )
  }
  await owner.inVolume('rm large')
  await leave(5)
  await t.rejects(round(owner, target, 'second', 'first'), stopped)
})
