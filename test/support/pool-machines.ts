/** Real volume stores without an engine, each on a disk of its own. The test needs its own mount namespace. */
import { statfsSync } from 'node:fs'
import type { Test } from 'tap'
import type { DockerConnection } from '../../src/platform/docker/connection.ts'
import { runScript } from '../../src/platform/volumes/scripts.ts'
import { SystemVolumeStore } from '../../src/platform/volumes/volume-store.ts'
import type { Bytes } from '../../src/ports/engine/volume-store.ts'
import { newId, signal } from '../contract/volume-store.ts'

export const mebibyte = 2 ** 20

const sh = (text: string, ...args: string[]) => runScript({ what: text, text, args })

const makers = {
  ext4: 'mkfs.ext4',
  btrfs: 'mkfs.btrfs -O ^no-holes',
  'btrfs with no-holes': 'mkfs.btrfs -O no-holes',
}

/** Only on `btrfs` is the pool no file. The disk takes only the space that is written. The machine has one volume. */
export async function poolMachine(
  t: Test,
  type: keyof typeof makers,
  size: string,
  poolRoomBytes?: number,
) {
  const disk = (await sh('mktemp -d')).trim()
  const stop = new AbortController()
  t.teardown(async () => {
    stop.abort()
    await sh('umount -l "$1"; rmdir "$1"', disk)
  })
  const mount = `truncate -s "$3" "$1.img"; $2 -q "$1.img"; mount -o loop "$1.img" "$1"; rm "$1.img"`
  await sh(mount, disk, makers[type], size)
  const connection = { info: async () => ({ DockerRootDir: disk }) } as unknown as DockerConnection
  const store = new SystemVolumeStore({ connection, poolRoomBytes, signal: stop.signal })
  const tree = newId()
  await store.writeVolume(
    { id: tree, isPooled: true },
    { name: 'data', labels: {} },
    'empty',
    signal,
  )
  const pool = `${disk}/jangada/pool`
  return {
    store,
    disk,
    tree,
    pool,
    inVolume: (script: string, id = tree) =>
      sh(`cd "$1"; ${script}`, `${pool}/trees/${id}/data/data`),
    freeMebibytes: (directory = pool): number => {
      const { bavail, bsize } = statfsSync(directory)
      return (bavail * bsize) / mebibyte
    },
  }
}

type Machine = Pick<Awaited<ReturnType<typeof poolMachine>>, 'store' | 'tree'>

export const copiedSet = newId()

/** Copies the owner's tree as the snapshot `id`, and resolves with the bytes that were sent. */
export async function round(owner: Machine, standby: Machine, id: string, parent?: string) {
  const snapshot = { set: copiedSet, id }
  await owner.store.takeSnapshot(owner.tree, snapshot)
  const version = await standby.store.streamVersion()
  let bytes = 0
  const counted = async function* (): Bytes {
    for await (const chunk of owner.store.send(snapshot, parent, signal, version)) {
      bytes += chunk.length
      yield chunk
    }
  }
  await standby.store.receive(snapshot, counted(), signal)
  return bytes
}
