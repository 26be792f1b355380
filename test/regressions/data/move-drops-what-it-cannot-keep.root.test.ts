/**
 * The bug: tar and cp only warned, or said nothing, when the new file system could not hold an extended attribute, and a
 * snapshot left out a nested subvolume. The move then counted as complete, and the old data was deleted.
 */
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import t from 'tap'
import type { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { runScript, streamScript } from '../../../src/platform/volumes/scripts.ts'
import { SystemVolumeStore } from '../../../src/platform/volumes/volume-store.ts'
import type { Bytes } from '../../../src/ports/engine/volume-store.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { newId } from '../../contract/volume-store.ts'

t.setTimeout(300_000)

const attr = `${await debianPrograms(['attr'])}/usr/bin`
const home = await mkdtemp(`${tmpdir()}/jangada-volumes-`)
const stop = new AbortController()
const { signal } = stop
const sh = (text: string, ...args: string[]) => runScript({ what: text, text, args })
const incomplete = { code: 'JGD_VOLUME_INCOMPLETE' }

t.teardown(async () => {
  stop.abort()
  await sh('umount -l "$1/ext4" "$1/btrfs" || true; rm -rf --one-file-system "$1"', home)
})
await sh(
  `cd "$1"; mkdir ext4 btrfs; truncate -s 64M ext4.img; truncate -s 300M btrfs.img
  mkfs.ext4 -q -b 4096 -O ^ea_inode ext4.img; mkfs.btrfs -q -O ^no-holes btrfs.img
  mount -o loop ext4.img ext4; mount -o loop btrfs.img btrfs`,
  home,
)

/** The engine keeps its files on ext4, and has one volume, `source`. The pool is on btrfs. */
let source = ''
const connection = {
  info: async () => ({ DockerRootDir: `${home}/ext4` }),
  read: async () => ({ Driver: 'local', Mountpoint: source, Labels: {}, Options: {} }),
} as unknown as DockerConnection
const store = new SystemVolumeStore({ connection, poolDirectory: `${home}/btrfs`, signal })

/** Fills the engine's volume anew. It is on btrfs, which holds larger attributes. */
async function fillSource(script: string): Promise<void> {
  source = `${home}/btrfs/${newId()}`
  await sh(`mkdir "$1"; cd "$1"; echo text >file; ${script}`, source)
}

async function write(content: Bytes | 'engine', isPooled: boolean): Promise<string> {
  const id = newId()
  await store.writeVolume({ id, isPooled }, { name: 'data', labels: {} }, content, signal)
  return id
}

const archive = (): Bytes => store.readVolume('data', undefined, signal)
const dataOf = (tree: string): string => `${home}/ext4/jangada/pool/trees/${tree}/data/data`

await t.test('an attribute that is too large for ext4 fails the copy', async (t) => {
  await fillSource(`${attr}/setfattr -n user.large -v ${'x'.repeat(6000)} file`)
  await t.rejects(write(archive(), false), { ...incomplete, message: /user\.large/ }, 'tar')
  await t.rejects(write('engine', false), { ...incomplete, message: /user\.large/ }, 'cp')
  t.same(
    (await store.list()).trees.flatMap(({ volumes }) => volumes),
    [],
  )
  for (const content of [archive(), 'engine'] as const) {
    const read = `${attr}/getfattr --only-values -n user.large "$1/file"`
    t.equal((await sh(read, dataOf(await write(content, true)))).length, 6000, 'btrfs keeps it')
  }
})

await t.test('sockets, odd times and the settings of btrfs fail nothing', async (t) => {
  const listen = "require('net').createServer().listen('socket', () => process.exit())"
  await fillSource(`touch -d 1960-01-01 past; touch -d 2200-01-01 future
    btrfs property set file compression zstd; "${process.execPath}" -e "${listen}"; test -S socket`)
  await t.resolves(write(archive(), false))
  const setting = 'btrfs property get "$1/file" compression'
  t.match(await sh(setting, dataOf(await write(archive(), true))), /zstd/)
})

await t.test('nor does a header field of another program', async (t) => {
  const text = 'tar -c -C "$1" --format=posix --pax-option=OTHER.field:=1 file'
  await t.resolves(write(streamScript({ what: text, text, args: [source] }), false))
})

await t.test('a tree with a nested subvolume has no whole snapshot', async (t) => {
  await fillSource('btrfs subvolume create nested; echo kept >nested/file')
  const tree = await write('engine', true)
  const other = await write(archive(), true)
  for (const each of [tree, other])
    t.equal(await sh('cat "$1/nested/file"', dataOf(each)), 'kept\n', 'cp and tar keep its files')
  await store.takeSnapshot(tree, { set: tree, id: '1-1-0' })
  await t.resolves(store.requireWholeSnapshots(tree))
  await sh('mkdir "$1/deep"; btrfs subvolume create "$1/deep/inner"', dataOf(tree))
  await t.rejects(store.requireWholeSnapshots(tree), { ...incomplete, message: /deep\/inner/ })
  await t.resolves(store.requireWholeSnapshots(other))
  await sh('btrfs subvolume delete "$1/deep/inner"', dataOf(tree))
  await t.resolves(store.requireWholeSnapshots(tree))
})
