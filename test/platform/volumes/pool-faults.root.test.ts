/** The faults of a real pool, on a loop device. */
import { realpath } from 'node:fs/promises'
import t from 'tap'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { runScript } from '../../../src/platform/volumes/scripts.ts'
import { SystemVolumeStore } from '../../../src/platform/volumes/volume-store.ts'

t.test('a pool that is read-only or cannot be mounted has a fault', async (t) => {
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
    await sh('mount -o remount,ro jangada/pool')
    t.equal(await store.findPoolFault(), 'MountedReadOnly')
    await sh('cd jangada; umount pool; rm pool.img; truncate -s 300M pool.img')
    t.equal(await store.findPoolFault(), 'Unusable')
  } finally {
    await sh('cd /; umount --recursive --lazy "$1"')
  }
})
