/** The faults of a real pool, on a loop device. */
import { realpath } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { Pool } from '../../../src/platform/volumes/pool.ts'
import { runScript } from '../../../src/platform/volumes/scripts.ts'
import { SystemVolumeStore } from '../../../src/platform/volumes/volume-store.ts'

t.test('a pool that is deleted, read-only or cannot be mounted has a fault', async (t) => {
  const home = await realpath(t.testdir())
  const sh = (text: string) => runScript({ what: text, text: `cd "$1"; ${text}`, args: [home] })
  const connection = new DockerConnection({ socketPath: '/nonexistent' })
  connection.info = async () => ({ DockerRootDir: home })
  const store = new SystemVolumeStore({ connection, signal: AbortSignal.abort() })
  await sh('mount -t tmpfs -o size=800M none "$1"')
  try {
    t.equal(await store.findPoolFault(), undefined, 'there is no pool')
    await store.reserve(true, 0)
    t.equal(await store.findPoolFault(), undefined)
    await sh('rm jangada/pool.img')
    t.equal(await store.findPoolFault(), 'FileDeleted')
    await sh('mount -o remount,ro jangada/pool')
    t.equal(await store.findPoolFault(), 'MountedReadOnly')
    await sh('cd jangada; umount pool; truncate -s 300M pool.img')
    t.equal(await store.findPoolFault(), 'Unusable')
  } finally {
    await sh('cd /; umount --recursive --lazy "$1"')
  }
})

t.test('the cache does not hide a disk that hangs', async (t) => {
  const home = await realpath(t.testdir())
  const sh = (text: string) => runScript({ what: text, text: `cd "$1"; ${text}`, args: [home] })
  const pool = new Pool(`${home}/disk`, { signal: AbortSignal.abort() })
  await sh('truncate -s 800M image; mkfs.ext4 -q image; mkdir disk; mount -o loop image disk')
  try {
    await pool.create()
    await sh('sync -f disk/pool; fsfreeze --freeze disk')
    let hasEnded = false
    const fault = pool.findFault().finally(() => (hasEnded = true))
    const inFlight = 'cat /sys/block/$(basename $(findmnt -fno SOURCE disk/pool))/inflight'
    const isWriting = async () => !(await sh(inFlight)).endsWith(' 0\n')
    const isSettled = async () => hasEnded || isWriting()
    while (!(await isSettled())) await sleep(20)
    t.notOk(hasEnded, 'the check waits for the disk')
    await sh('fsfreeze --unfreeze disk')
    t.equal(await fault, undefined)
  } finally {
    await sh('fsfreeze --unfreeze disk || true; umount --recursive --lazy disk')
  }
})
