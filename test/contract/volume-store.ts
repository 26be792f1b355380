/** What every `VolumeStore` must do. */
import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import type { Bytes, VolumeStore } from '../../src/ports/engine/volume-store.ts'

export interface VolumeStoreSubject {
  /** Three machines. Only the first one needs an engine. */
  readonly stores: readonly [VolumeStore, VolumeStore, VolumeStore]
  readonly run: <T>(promise: Promise<T>) => Promise<T>
  /** The archive of a volume with these lines, and the reverse. */
  readonly pack: (lines: readonly string[]) => Promise<Uint8Array>
  readonly unpack: (archive: Uint8Array) => Promise<readonly string[]>
  /** Creates a container that mounts the volume, and resolves with a function that removes it. */
  readonly use: (volume: string) => Promise<() => Promise<unknown>>
}

export const signal = new AbortController().signal

let ids = 0
export const newId = (): string => {
  ids += 1
  return ids.toString(16).padStart(16, '0')
}

export async function* bytesOf(bytes: Uint8Array, failure?: Error): Bytes {
  yield bytes
  if (failure !== undefined) throw failure
}

export const collect = (bytes: Bytes): Promise<Buffer> => buffer(bytes)

const treeOf = async (store: VolumeStore, id: string) =>
  (await store.list()).trees.find((tree) => tree.id === id)

const snapshotsOf = async (store: VolumeStore, set: string): Promise<string[]> =>
  (await store.list()).snapshots.flatMap((each) => (each.set === set ? each.id : [])).toSorted()

function helpers({ pack, unpack }: VolumeStoreSubject) {
  return {
    write: async (
      store: VolumeStore,
      id: string,
      isPooled: boolean,
      name: string,
      lines: string[],
    ) => {
      await store.reserve(isPooled, 0)
      const volume = { name, labels: { team: 'blue' } }
      await store.writeVolume({ id, isPooled }, volume, bytesOf(await pack(lines)), signal)
    },
    read: async (store: VolumeStore, name: string, tree?: string) =>
      unpack(await collect(store.readVolume(name, tree, signal))),
  }
}

async function installs(t: Test, subject: VolumeStoreSubject, isPooled: boolean): Promise<void> {
  const [store] = subject.stores
  const { write, read } = helpers(subject)
  const old = newId()
  const id = newId()
  const name = `data-${newId()}`
  await write(store, old, false, name, ['old'])
  t.equal(await store.describe(name, false), undefined, 'the engine does not see a tree')
  await store.install(old, old)
  await write(store, id, isPooled, name, ['first attempt'])
  await write(store, id, isPooled, name, ['new'])
  t.same(await treeOf(store, id), { id, isPooled, volumes: [name], wasInstalled: false })
  t.same(await read(store, name, id), ['new'])

  const removeContainer = await subject.use(name)
  t.match(await store.describe(name, false), { containers: [{ isRunning: false }] })
  await t.rejects(store.install(id, id), { code: 'JGD_CONFLICT' })
  await t.rejects(store.release([name], id), { code: 'JGD_CONFLICT' })
  t.same(await read(store, name), ['old'], 'a volume in use stays')
  await removeContainer()

  await store.install(id, id)
  await store.install(id, id)
  t.same(await read(store, name), ['new'])
  t.same(await store.describe(name, false), { labels: { team: 'blue' }, bytes: 0, containers: [] })
  t.ok((await store.describe(name, true))?.bytes)
  t.match(await treeOf(store, id), { wasInstalled: true })
  const asideOf = async (wanted: string) =>
    (await store.list()).aside.find((each) => each.id === wanted)?.volumes
  t.same(await asideOf(id), [name], 'the old data is set aside once')
  await store.deleteAside(id)
  t.equal(await asideOf(id), undefined)

  const last = isPooled ? id : newId()
  await store.release([name], last)
  await store.release([name], last)
  t.equal(await store.describe(name, false), undefined)
  if (isPooled) {
    await store.install(id, id)
    t.same(await read(store, name), ['new'], 'a tree in the pool can be installed again')
    await store.setTreeAside(id, 'takeover')
    await store.setTreeAside(id, 'takeover')
    t.equal(await store.describe(name, false), undefined)
  } else await store.deleteTree(id)
  t.equal(await treeOf(store, id), undefined)
  t.same(await asideOf(last), [name])
  t.match(
    (await store.list()).aside.find((each) => each.id === last),
    { cause: isPooled ? 'takeover' : 'operation', sinceMs: Number },
  )
}

async function refusesCutArchives(t: Test, subject: VolumeStoreSubject): Promise<void> {
  const [store] = subject.stores
  const archive = await subject.pack(['one', 'two'])
  const failure = new Error('the connection broke')
  await store.checkArchive(bytesOf(archive), signal)
  await t.rejects(store.checkArchive(bytesOf(archive.subarray(0, 5)), signal), {
    code: 'JGD_COMMAND_FAILED',
  })
  await t.rejects(store.checkArchive(bytesOf(archive, failure), signal), failure)
  for (const isPooled of [false, true]) {
    const tree = { id: newId(), isPooled }
    const write = (content: Bytes) =>
      store.writeVolume(tree, { name: 'cut', labels: {} }, content, signal)
    for (const length of [0, 5])
      await t.rejects(write(bytesOf(archive.subarray(0, length))), { code: 'JGD_COMMAND_FAILED' })
    await t.rejects(write(bytesOf(archive, failure)), failure, 'the sender fails at the very end')
    t.same((await treeOf(store, tree.id))?.volumes ?? [], [])
    await write(bytesOf(archive))
    t.same((await treeOf(store, tree.id))?.volumes, ['cut'])
    await store.deleteTree(tree.id)
  }
}

async function refusesWrongStreams(t: Test, subject: VolumeStoreSubject): Promise<void> {
  const [owner, standby] = subject.stores
  const { write } = helpers(subject)
  const set = newId()
  const first = { set, id: '1-1-0' }
  const second = { set, id: '1-2-0' }
  await write(owner, set, true, 'data', ['one'])
  await owner.takeSnapshot(set, first)
  await owner.takeSnapshot(set, second)
  await standby.reserve(true, 0)
  const stream = await collect(owner.send(first, undefined, signal, await standby.streamVersion()))
  const failed = { code: 'JGD_COMMAND_FAILED' }
  // The last command of a btrfs stream has ten bytes.
  for (const length of [0, stream.length >> 1, stream.length - 10])
    await t.rejects(standby.receive(first, bytesOf(stream.subarray(0, length)), signal), failed)
  await t.rejects(standby.receive(first, bytesOf(stream, new Error('broken')), signal))
  await t.rejects(standby.receive(second, bytesOf(stream), signal), failed, 'another snapshot')
  await t.rejects(standby.receive(second, owner.send(second, first.id, signal), signal), failed)
  await t.rejects(collect(owner.send({ set, id: '9-9-9' }, undefined, signal)), failed)
  t.same(await snapshotsOf(standby, set), [])
  await standby.receive(first, bytesOf(stream), signal)
  t.same(await snapshotsOf(standby, set), [first.id])
}

async function changesOwner(t: Test, subject: VolumeStoreSubject): Promise<void> {
  const [a, b, c] = subject.stores
  const { write, read } = helpers(subject)
  const set = newId()
  const name = 'travels'
  const ballast = Array.from({ length: 500 }, (_, at) => `line ${at} `.repeat(20))
  let tree = set
  let parent: string | undefined
  await write(a, tree, true, 'ballast', ballast)
  await write(a, tree, true, name, ['epoch 0'])
  await a.install(tree, tree)
  const owners = [a, b, c, b, a]
  for (const [epoch, owner] of owners.entries()) {
    const snapshot = { set, id: `${epoch}-1-0` }
    if (parent !== undefined) {
      tree = newId()
      await owner.createTree(tree, { set, id: parent })
      await owner.createTree(tree, { set, id: parent })
      t.match(await treeOf(owner, tree), { wasInstalled: false, volumes: ['ballast', name] })
      t.same(await read(owner, name, tree), [`epoch ${epoch - 1}`])
      await write(owner, tree, true, name, [`epoch ${epoch}`])
    }
    await owner.takeSnapshot(tree, snapshot)
    const stream = await collect(owner.send(snapshot, parent, signal, await a.streamVersion()))
    t.equal(stream.length < 20_000, parent !== undefined, 'only the changes are sent')
    for (const standby of [a, b, c].filter((each) => each !== owner)) {
      await standby.reserve(true, 0)
      await standby.receive(snapshot, bytesOf(stream), signal)
    }
    for (const store of [a, b, c]) if (parent) await store.deleteSnapshot({ set, id: parent })
    parent = snapshot.id
  }
  await a.install(tree, tree)
  t.same([await read(a, name), await read(a, 'ballast')], [['epoch 4'], ballast])
  t.same((await a.describe('ballast', false))?.labels, { team: 'blue' }, 'labels travel')
  await a.setTreeAside(set, 'forgotten')
  t.same(await read(a, name), ['epoch 4'], 'the old tree takes no volume of the new one along')
  t.same(await snapshotsOf(c, set), ['4-1-0'])
  for (const found of [await a.locate(tree), await c.locate({ set, id: '4-1-0' })])
    t.same(found.volumes.toSorted(), ['ballast', name].toSorted())
}

export async function volumeStoreContract(t: Test, subject: VolumeStoreSubject): Promise<void> {
  const { run, stores } = subject
  await t.test('holds nothing at first', async (t) =>
    t.same(await run(stores[0].list()), { trees: [], snapshots: [], aside: [] }),
  )
  await t.test('installs a plain tree', (t) => run(installs(t, subject, false)))
  await t.test('installs a tree in the pool', (t) => run(installs(t, subject, true)))
  await t.test('keeps nothing of a cut archive', (t) => run(refusesCutArchives(t, subject)))
  await t.test('keeps nothing of a wrong stream', (t) => run(refusesWrongStreams(t, subject)))
  await t.test('sends only changes, through four changes of the owner', (t) =>
    run(changesOwner(t, subject)),
  )
  await t.test('refuses to reserve more than there is', async (t) => {
    for (const isPooled of [false, true])
      await t.rejects(run(stores[0].reserve(isPooled, 2 ** 52)), { code: 'JGD_VOLUME_NO_SPACE' })
  })
}
