/** The tests of the real `VolumeStore`. `volume-store.rack.test.ts` runs this program on a host of a rack. */
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import t from 'tap'
import { DockerConnection } from '../../src/platform/docker/connection.ts'
import { dockerContainers } from '../../src/platform/docker/docker.ts'
import { dockerVolumes } from '../../src/platform/docker/volumes.ts'
import { runScript, streamScript } from '../../src/platform/volumes/scripts.ts'
import { SystemVolumeStore } from '../../src/platform/volumes/volume-store.ts'
import type { Bytes } from '../../src/ports/engine/volume-store.ts'
import { sandboxContract } from './volume-sandbox.ts'
import { bytesOf, collect, newId, signal, volumeStoreContract } from './volume-store.ts'

t.setTimeout(0)
const engine = { socketPath: '/run/docker.sock', readTimeoutMs: 60_000 }
const connection = new DockerConnection(engine)
const containers = dockerContainers(engine)
const home = '/var/lib/docker/jangada'
const mebibyte = 2 ** 20
/** A pool then begins with 1 GiB. */
const poolRoomBytes = 512 * mebibyte

const sh = (text: string, ...args: string[]) => runScript({ what: text, text, args })
const output = (text: string, ...args: string[]) => streamScript({ what: text, text, args })

/** A store whose engine seems to have another directory. It stands for another machine. */
async function storeIn(directory: string, poolDirectory?: string, until = signal) {
  await sh('mkdir -p "$1"', directory)
  const other = new DockerConnection(engine)
  other.info = async () => ({ DockerRootDir: directory })
  return new SystemVolumeStore({ connection: other, poolDirectory, poolRoomBytes, signal: until })
}

const store = new SystemVolumeStore({ connection, poolRoomBytes, signal })
const standby = await storeIn('/var/lib/docker/second')

await t.test('creates nothing on a machine without copies', async (t) => {
  await store.list()
  await store.reserve(false, 0)
  t.notOk(existsSync(home))
})

await volumeStoreContract(t, {
  // The engine of the third machine is on btrfs, below a bind mount.
  stores: [store, standby, await onBtrfs('third').then((directory) => storeIn(directory))],
  run: (promise) => promise,
  pack: (lines) =>
    collect(output('cd "$(mktemp -d)"; printf "%s\\n" "$@" >lines; tar -c .', ...lines)),
  unpack: async (archive) => {
    const script = { what: 'unpack', text: 'tar -xO ./lines; cat >/dev/null', args: [] }
    return (await runScript({ ...script, input: bytesOf(archive) })).split('\n').slice(0, -1)
  },
  use: async (volume) => {
    const HostConfig = { Binds: [`${volume}:/data`] }
    const id = await containers.create('user', { Image: 'busybox:jangada', HostConfig })
    return () => containers.remove(id)
  },
})

await t.test('the pool has not grown for the data that it has refused', async (t) =>
  t.equal((await stat(`${home}/pool.img`)).size, 1024 * mebibyte),
)

async function onBtrfs(name: string): Promise<string> {
  const script = `truncate -s 300M "$1.img"; mkfs.btrfs -q -O ^no-holes "$1.img"; mkdir "$1" "$1.top"
    mount -o loop "$1.img" "$1.top"; mkdir "$1.top/below"; mount --bind "$1.top/below" "$1"`
  await sh(script, `/var/lib/docker/${name}`)
  return `/var/lib/docker/${name}`
}

/** In the kernel's format: the owner, user 1234, the group, the mask and others. */
const acl =
  '0x0200000001000700ffffffff02000500d204000004000500ffffffff10000500ffffffff20000000ffffffff'
const richVolume = `docker volume create --label team=red "$1" >/dev/null
  cd "/var/lib/docker/volumes/$1/_data"
  mkdir shared empty; echo without-acl >shared/older
  echo text >file; ln file link; ln -s /etc/passwd absolute; mkfifo pipe; mknod device c 1 3
  truncate -s 1G holes; echo end >>holes; echo program >'set uid'; touch "$(printf 'odd\\377')"
  chown 33:4000000 file 'set uid'; chown -h 7:7 absolute; chmod 6750 'set uid'
  setfattr -n user.colour -v blue file .; setfattr -n trusted.overlay.opaque -v y empty
  setfattr -n security.capability -v 0x0100000200040000000000000000000000000000 file
  setfattr -n system.posix_acl_access -v ${acl} shared
  setfattr -n system.posix_acl_default -v ${acl} shared .
  chown 999:998 .; chmod 2710 .`
const manifest = `cd "$(docker volume inspect -f '{{or .Options.device .Mountpoint}}' "$1")"
  find . -printf '%p %y %m %U:%G %T@ %l\\n' -type f -printf '%p %s %n\\n' | sort
  find . -print0 | sort -z | xargs -0 getfattr -hd -m - -e hex
  cat file; tail -c 4 holes; test "$(du -sm . | cut -f 1)" -lt 5`

await t.test('keeps owners, modes, attributes, hard links and holes', async (t) => {
  const volume = { name: 'rich', labels: { team: 'red' } }
  await sh(richVolume, volume.name)
  await dockerVolumes(connection).hold('cluster', { volume: volume.name, unit: '' })
  t.same(await store.describe('rich', false), { labels: volume.labels, bytes: 0, containers: [] })
  const original = await sh(manifest, volume.name)
  const set = newId()
  for (const [tree, how] of [
    [{ id: newId(), isPooled: false }, 'tar'],
    [{ id: newId(), isPooled: true }, 'tar'],
    [{ id: newId(), isPooled: false }, 'cp'],
    [{ id: set, isPooled: true }, 'cp'],
  ] as const) {
    const content = how === 'cp' ? 'engine' : store.readVolume(volume.name, undefined, signal)
    await store.writeVolume(tree, volume, content, signal)
    await store.install(tree.id, tree.id)
    t.equal(await sh(manifest, volume.name), original, `${how}, pooled: ${tree.isPooled}`)
  }
  const snapshot = { set, id: '1-1-0' }
  const tree = newId()
  await store.takeSnapshot(set, snapshot)
  await standby.receive(snapshot, store.send(snapshot, undefined, signal, 2), signal)
  await store.deleteSnapshot(snapshot)
  await store.receive(snapshot, standby.send(snapshot, undefined, signal), signal)
  await store.createTree(tree, snapshot)
  await store.install(tree, tree)
  t.equal(await sh(manifest, volume.name), original, 'send and receive')
  t.same(await containers.volume('rich'), { exists: true, isPooled: true, labels: volume.labels })
})

await t.test('the engine fills an empty volume from the image', async (t) => {
  for (const isPooled of [false, true]) {
    const tree = { id: newId(), isPooled }
    await store.writeVolume(tree, { name: tree.id, labels: {} }, 'empty', signal)
    await store.install(tree.id, tree.id)
    const run = 'docker run --rm --network none -v "$1:/bin" busybox:jangada ls /bin'
    t.match(await sh(run, tree.id), 'busybox')
  }
})

await t.test('a volume that binds anything else is not in the pool', async (t) => {
  const tree = `trees/${newId()}/data`
  for (const [name, device] of [
    ['etc', '/etc'],
    ['elsewhere', `/tmp/jangada/pool/${tree}/elsewhere`],
    ['other', `${home}/pool/${tree}/rich`],
  ] as const) {
    await sh('docker volume create -o type=none -o o=bind -o "device=$2" "$1"', name, device)
    t.match(await containers.volume(name), { isPooled: undefined, customSetting: /option/ })
    await t.rejects(store.describe(name, false), { code: 'JGD_VOLUME_TIED' })
  }
})

const write = (content: Bytes, abort = signal, tree = { id: newId(), isPooled: false }) =>
  store.writeVolume(tree, { name: 'data', labels: {} }, content, abort)

await t.test('refuses an archive that ends between two members', async (t) => {
  const archive = await collect(output('cd "$(mktemp -d)"; head -c 2048 /dev/zero >a; tar -c a'))
  await t.rejects(write(bytesOf(archive.subarray(0, 512 + 2048))), { message: /cut short/ })
})

await t.test('an archive writes nothing outside its volume', async (t) => {
  const archives = [
    'tar -cP --transform "s,^,../../../../../../," note',
    'tar -cP --transform "s,^,/var/lib/docker/jangada/," note',
    'ln -s /var/lib/docker/jangada link; tar -c --transform "s,^note,link/note," link note',
  ]
  for (const command of archives) {
    await write(output(`cd "$(mktemp -d)"; touch note; ${command}`)).catch(() => {})
    t.notOk(existsSync(`${home}/note`), command)
  }
})

await sandboxContract(t, '/var/lib/docker/sandbox', true)

await t.test('an abort ends the programs, and leaves nothing', async (t) => {
  const abort = new AbortController()
  const tree = { id: newId(), isPooled: true }
  const stalled = async function* (): Bytes {
    yield (await collect(output('tar -c /bin/busybox'))).subarray(0, 500_000)
    abort.abort()
    await new Promise(() => {})
  }
  await t.rejects(write(stalled(), abort.signal, tree), { name: 'AbortError' })
  t.same(await readdir(`${home}/pool/trees/${tree.id}/data/.partial`), [])
  for await (const _ of output('cat /dev/zero')) break
  t.equal(await sh('pgrep -x "tar|cat" || true'), '')
})

await t.test('after a boot, mounts the pool and removes what a crash has left', async (t) => {
  const directory = '/var/lib/docker/rebooted'
  const stop = new AbortController()
  const before = await storeIn(directory, undefined, stop.signal)
  const tree = newId()
  await before.writeVolume(
    { id: tree, isPooled: true },
    { name: 'kept', labels: {} },
    'empty',
    signal,
  )
  stop.abort()
  const crash = `cd "$1/jangada"; mkdir pool/tmp/left
    btrfs subvolume snapshot -r "pool/trees/$2/data" pool/tmp/left/snapshot; umount pool
    test -z "$(losetup -j pool.img)"; fallocate -p -o 900M -l 50M pool.img`
  await sh(crash, directory, tree)
  t.match(await (await storeIn(directory)).list(), { trees: [{ id: tree, volumes: ['kept'] }] })
  await sh('while [ -e "$1/jangada/pool/tmp/left" ]; do sleep 0.1; done', directory)
  const { size, blocks } = await stat(`${directory}/jangada/pool.img`)
  t.ok(blocks * 512 >= size, 'space that was trimmed is reserved again')
})

await t.test('uses the file system that the operator names', async (t) => {
  const wrong = await storeIn('/var/lib/docker/named', '/var/lib/docker')
  await t.rejects(wrong.reserve(true, 0), { message: /is not on a btrfs file system/ })
  const named = await storeIn('/var/lib/docker/named', await onBtrfs('disk'))
  const set = newId()
  const ids = ['1-1-0', '1-2-0']
  await write(output('tar -c /etc/passwd'), signal, { id: set, isPooled: true })
  for (const [at, id] of ids.entries()) {
    await store.takeSnapshot(set, { set, id })
    await named.receive({ set, id }, store.send({ set, id }, ids[at - 1], signal), signal)
  }
  t.equal((await readdir('/var/lib/docker/disk/jangada-pool/snapshots')).length, 2)
  await sh('umount /var/lib/docker/disk')
  await t.rejects(named.list(), { message: /is not on a btrfs file system/ })
})

/** An archive with one file of this size. */
async function* large(mebibytes: number): Bytes {
  const script = 'cd "$(mktemp -d)"; truncate -s "$1"M file; tar -c file | head -c 512'
  yield await collect(output(script, String(mebibytes)))
  const chunk = randomBytes(mebibyte)
  for (let at = 0; at < mebibytes; at += 1) yield chunk
  yield Buffer.alloc(1024)
}

await t.test('the pool grows ahead of a container that writes', async (t) => {
  const { size } = await stat(`${home}/pool.img`)
  const script = `fallocate -l 600M "$1/pool/filler"
    until [ "$(df -B1 --output=size "$1/pool" | tail -n 1)" -gt "$2" ]; do sleep 0.1; done`
  await t.resolves(sh(script, home, String(size)))
})

await t.test('the pool grows until the disk has only its reserve', async (t) => {
  const disk = '/var/lib/docker/small'
  await sh('mkdir "$1"; mount -t tmpfs -o size=800M none "$1"; fallocate -l 450M "$1/other"', disk)
  const small = await storeIn(disk)
  const tree = { id: newId(), isPooled: true }
  const add = (name: string, mebibytes: number) =>
    small.writeVolume(tree, { name, labels: {} }, large(mebibytes), signal)
  await add('first', 10)
  await t.rejects(add('second', 300), { code: 'JGD_VOLUME_NO_SPACE' })
  t.same((await small.list()).trees[0]?.volumes, ['first'])
  await sh('rm "$1/other"', disk)
  await add('second', 300)
  t.equal((await stat(`${disk}/jangada/pool.img`)).size, 720 * mebibyte)
})
