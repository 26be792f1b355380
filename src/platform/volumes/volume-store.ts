/** Implements `VolumeStore` with btrfs, GNU tar and a Docker engine. `area.ts` describes the files. */
import { randomUUID } from 'node:crypto'
import { access, chmod, constants, lstat, readdir, readFile, realpath } from 'node:fs/promises'
import { rename, rmdir, stat, statfs, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { type PoolFault, type AsideCause, asideCauses } from '../../base/units/volume-policy.ts'
import type * as Port from '../../ports/engine/volume-store.ts'
import type { DockerConnection } from '../docker/connection.ts'
import { storeDirectoryName } from '../docker/volumes.ts'
import { Area, directoriesIn, exists, makeDirectory, move } from './area.ts'
import { type EngineVolume, EngineVolumes } from './engine-volumes.ts'
import {
  createSubvolume,
  Pool,
  type PoolOptions,
  requireSpace,
  spareSpaceOf,
  usageOf,
} from './pool.ts'
import { Reserve, reserveOf } from './reserve.ts'
import { failure, incomplete, requireProgram, runScript, streamScript } from './scripts.ts'
import { zerosAsHoles } from './zeros.ts'
import { ifMissing } from '../files/missing.ts'

/** The warnings of tar that mean no loss: about sockets, times in the future, and header fields of other programs. */
const harmless = '--warning=no-file-ignored --warning=no-timestamp --warning=no-unknown-keyword'
/** ACLs travel as extended attributes, which have numbers. `--acls` would write the names of this machine's users. */
const tar = `tar -f - -C "$1" -b 256 --numeric-owner --xattrs --xattrs-include='*' ${harmless}`
/** These attributes are settings of btrfs, such as compression. Other file systems refuse them. */
const withoutBtrfsSettings = '--xattrs-exclude=btrfs.*'
const archive = `${tar} -c --sparse --format=posix --pax-option=delete=atime,delete=ctime`
const pack = `exec ${archive} --sort=name .`
/** sort and tar each keep a list of files in memory. tar cannot open a listed path of `PATH_MAX` bytes. */
const listed = { filesMax: 1_000_000, bytesMax: 100_000_000, pathBytesMax: 4095 }
/**
 * restic stores a chunk of about 1 MB again if anything in it has changed. So regular files come in the order of their age,
 * which puts the new ones together. All else follows in the order of the tree, which tar needs to restore the times of
 * directories. The data must not change meanwhile. sh has no `pipefail`, so failures are collected through descriptor 4.
 */
const packByAge = String.raw`cd "$1"
set -- "$1" $(find . -print0 | head -c ${listed.bytesMax} | tr -c '\0' x | tr '\0' '\n' | wc -lcL)
[ $2 -le ${listed.filesMax} ] && [ $3 -lt ${listed.bytesMax} ] && [ $4 -le ${listed.pathBytesMax} ] || ${pack}
must() { "$@" || echo "$1" >&4; }
list() {
  must find . -type f -printf '%T@ %p\0' | must sort -zn -S 256M --parallel=1 | must cut -zd ' ' -f 2-
  must find . ! -type f -print0
}
exec 3>&1
failed=$({ list | ${archive} --no-recursion --null --no-unquote -T - >&3; } 4>&1)
[ -z "$failed" ] || { echo $failed has failed >&2; exit 1; }`
/** tar accepts an archive that ends between two members. With `-R`, it says whether it has seen the end marker. */
const requireEnd = `case $end in *'Block of NULs'*) ;; *) echo 'the archive is cut short' >&2; exit 1 ;; esac
cat >/dev/null`
const unpack = `end=$(${tar} -xpR \${2:+"$2"})
${requireEnd}; sync -f "$1"`
const check = `end=$({ ${tar} -tR || echo failed; } | tail -n 1)
${requireEnd}`
/** With `-a` alone, cp silently leaves out the attributes that it cannot set. */
const copy = 'cp -aT --preserve=xattr --reflink=auto "$2" "$1"; sync -f "$1"'
/**
 * A stream may share the data of files that are already there, so it must see only the snapshots of its own set.
 * `-m`: btrfs finds the parent snapshot from there, even if the pool is below a bind mount.
 */
const receive = 'btrfs -q receive --chroot -m "$1" "$2"; sync -f "$2"'
const firstSubvolume = 'all=$(btrfs subvolume list -o "$1"); echo "$all" | head -n 1 | head -c 500'
const kernelStreamVersion = '/sys/fs/btrfs/features/send_stream_version'
const noSpace = { usedBytes: 0, freeBytes: 0 }
const labelsBytesMax = 2 ** 20

export interface VolumeStoreOptions extends PoolOptions {
  readonly connection: DockerConnection
}

interface Areas {
  readonly plain: Area
  readonly pool: Pool
  readonly plainReserve: Reserve
  readonly poolReserve: Reserve
}

export class SystemVolumeStore implements Port.VolumeStore {
  readonly #options: VolumeStoreOptions
  readonly #engine: EngineVolumes
  readonly #trees = new KeyedQueues()
  /** Known once the engine has named its directory. */
  #areas: Areas | undefined
  #streamVersion: number | undefined
  #hasSwept = false

  constructor(options: VolumeStoreOptions) {
    this.#options = options
    this.#engine = new EngineVolumes(options.connection)
  }

  async list(): Promise<Port.StoredData> {
    const { plain, pool } = await this.#locate()
    const usage = await pool.open()
    const trees: Port.StoredTree[] = []
    const aside: Port.AsideData[] = []
    for (const area of usage === undefined ? [plain] : [plain, pool]) {
      if (!this.#hasSwept) void area.sweep()
      for (const id of await directoriesIn(area.at('trees'))) {
        const volumes = await directoriesIn(area.at('trees', id, 'data'))
        const wasInstalled = await exists(area.at('trees', id, 'installed'))
        trees.push({ id, isPooled: area.isPooled, volumes, wasInstalled })
      }
      for (const id of await directoriesIn(area.at('aside'))) {
        const found = await readAside(area, id).catch(ifMissing)
        if (found !== undefined && found.volumes.length > 0) aside.push(found)
      }
    }
    this.#hasSwept = true
    const snapshots = (await directoriesIn(pool.at('snapshots'))).map((name) => {
      const [set = '', id = ''] = name.split('_')
      return { set, id }
    })
    return { trees, snapshots, aside, ...(usage && { pool: usage }) }
  }

  reserve(isPooled: boolean, bytes: number): Promise<void> {
    return coded('reserve space', async () => {
      const { plain, pool } = await this.#locate()
      await requireProgram('tar', 'tar')
      if (isPooled) await pool.create()
      const directory = isPooled ? pool.path : path.dirname(plain.path)
      if (!isPooled && (await stat(directory)).dev !== (await stat(`${directory}/volumes`)).dev)
        throw failure('move a volume here', `${directory}/volumes is on a file system of its own`)
      const usage = (await (isPooled ? pool.open(bytes) : spareSpaceOf(directory))) ?? noSpace
      const kept = isPooled ? reserveOf(usage) : 0
      requireSpace(bytes, Math.max(0, usage.freeBytes - kept), directory)
    })
  }

  async findPoolFault(): Promise<PoolFault | undefined> {
    return (await this.#locate()).pool.findFault()
  }

  takeStuckVolume(): string | undefined {
    return this.#engine.takeStuck()
  }

  async describe(name: string, measures: boolean): Promise<Port.VolumeDescription | undefined> {
    const volume = await this.#engine.find(name)
    if (volume === undefined) return undefined
    // Files of a running container may vanish during the walk.
    const text = 'test -d "$1"; du -sxB1 "$1" || true'
    const args = measures ? [await this.#dataOf(name)] : []
    const what = `measure volume ${name}`
    const size = measures ? await runScript({ what, text, args, isUnprivileged: true }) : '0'
    const containers = await this.#engine.containersOf(name)
    return { labels: volume.labels, bytes: Number.parseInt(size), containers }
  }

  async *readVolume(name: string, tree: string | undefined, signal: AbortSignal): Port.Bytes {
    const args = [await this.#dataOf(name, tree)]
    const text = tree === undefined ? pack : packByAge
    yield* streamScript({ what: `read volume ${name}`, text, args, signal, isStrict: true })
  }

  async checkArchive(input: Port.Bytes, signal: AbortSignal): Promise<void> {
    await requireProgram('tar', 'tar')
    const what = 'read the archive'
    await runScript({
      what,
      text: check,
      args: ['/'],
      input,
      signal,
      isStrict: true,
      isUnprivileged: true,
    })
  }

  writeVolume(
    ...[tree, { name, labels }, content, signal]: Parameters<Port.VolumeStore['writeVolume']>
  ) {
    const what = `write volume ${name}`
    return coded(what, async () => {
      const data = await this.#ensureTree(tree)
      // A rename cannot leave a subvolume, so the volume is built in its tree.
      const partial = path.join(data, '.partial', randomUUID())
      const built = path.join(partial, 'new')
      const target = path.join(data, name)
      try {
        await makeDirectory(built)
        await chmod(built, 0o755)
        await makeDirectory(path.join(data, '.labels'))
        await writeFile(path.join(partial, 'labels'), JSON.stringify(labels), { flush: true })
        if (content === 'engine')
          await runScript({ what, text: copy, args: [built, await this.#dataOf(name)], signal })
        else if (content !== 'empty') {
          const { plainReserve, poolReserve } = await this.#locate()
          const input = (tree.isPooled ? poolReserve : plainReserve).guard(content)
          const args = tree.isPooled ? [built] : [built, withoutBtrfsSettings]
          await runScript({
            what,
            text: unpack,
            args,
            input,
            writesOnly: built,
            signal,
            isStrict: true,
          })
        }
        await rename(target, path.join(partial, 'old')).catch(ifMissing)
        await move(path.join(partial, 'labels'), path.join(data, '.labels', name))
        await move(built, target)
      } finally {
        await rmdir(partial).catch(() => removeAll(partial).catch(() => {}))
      }
    })
  }

  install(id: string, asideId: string): Promise<void> {
    return coded('install the volumes', async () => {
      const area = await this.#areaOf(id)
      const { plain } = await this.#locate()
      const data = area.at('trees', id, 'data')
      const partial = path.join(data, '.partial')
      if (await exists(partial)) await rmdir(partial).catch(() => removeAll(partial))
      const missing: [string, EngineVolume['labels']][] = []
      const others: EngineVolume[] = []
      for (const name of await directoriesIn(data)) {
        const found = await this.#engine.find(name)
        if (found?.path === path.join(data, name)) continue
        missing.push([name, await readLabels(data, name)])
        if (found !== undefined) others.push(found)
      }
      await writeFile(area.at('trees', id, 'installed'), '', { flush: true })
      await this.#engine.remove(others, plain.at('aside', asideId, 'data'))
      for (const [name, labels] of missing)
        await this.#engine.add(name, labels, path.join(data, name), area.isPooled)
    })
  }

  release(names: readonly string[], id: string): Promise<void> {
    return coded('release the volumes', async () => {
      const { plain } = await this.#locate()
      const found = await Promise.all(names.map((name) => this.#engine.find(name)))
      await this.#engine.remove(
        found.filter((each) => each !== undefined),
        plain.at('aside', id, 'data'),
      )
    })
  }

  setTreeAside(id: string, cause: AsideCause): Promise<void> {
    return coded('set the volumes aside', async () => {
      const pool = await this.#openPool()
      const data = pool.at('trees', id, 'data')
      // An operator may have deleted the data, to make room.
      if (!(await exists(data))) return pool.discard(pool.at('trees', id))
      const names: string[] = []
      for (const name of await directoriesIn(data)) {
        const found = await this.#engine.find(name).catch((error: unknown) => {
          if (!isJangadaError(error, 'JGD_VOLUME_TIED')) throw error
        })
        if (found?.path === path.join(data, name)) names.push(name)
      }
      await this.release(names, id)
      // An operation needs no marker, so that a move can empty a full pool.
      if (cause !== 'operation') await writeFile(pool.at('trees', id, cause), '', { flush: true })
      await move(pool.at('trees', id), pool.at('aside', id))
    })
  }

  async locate(what: string | Port.SnapshotName) {
    const pool = await this.#openPool()
    return readData(typeof what === 'string' ? pool.at('trees', what, 'data') : pathOf(pool, what))
  }

  deleteTree(id: string): Promise<void> {
    return this.#discard('trees', id)
  }

  deleteAside(id: string): Promise<void> {
    return this.#discard('aside', id)
  }

  deleteSnapshot(snapshot: Port.SnapshotName): Promise<void> {
    return this.#discard('snapshots', nameOf(snapshot), 'soon')
  }

  takeSnapshot(tree: string, snapshot: Port.SnapshotName): Promise<void> {
    return this.#addSnapshot('take a snapshot', snapshot, (what, pool, directory) => {
      const args = [pool.at('trees', tree, 'data'), path.join(directory, nameOf(snapshot))]
      return runScript({
        what,
        text: 'exec btrfs subvolume snapshot -r "$@"',
        args,
        isUnprivileged: true,
      })
    })
  }

  requireWholeSnapshots(tree: string): Promise<void> {
    const what = 'copy the volumes'
    return coded(what, async () => {
      const args = [(await this.#openPool()).at('trees', tree, 'data')]
      const first = (await runScript({ what, text: firstSubvolume, args })).trim()
      if (first === '') return
      const nested = first.split(`${tree}/data/`).at(-1)
      throw incomplete(what, `${nested} is a btrfs subvolume, which a snapshot leaves out`)
    })
  }

  createTree(id: string, from: Port.SnapshotName): Promise<void> {
    const what = 'restore a snapshot'
    return coded(what, async () => {
      const pool = await this.#openPool()
      if (await exists(pool.at('trees', id, 'installed')))
        throw new JangadaError('JGD_CONFLICT', `the tree ${id} is in use`)
      await pool.build(pool.at('trees', id), (directory) => {
        const args = [pathOf(pool, from), path.join(directory, 'data')]
        return runScript({
          what,
          text: 'exec btrfs subvolume snapshot "$@"',
          args,
          isUnprivileged: true,
        })
      })
    })
  }

  async streamVersion(): Promise<number> {
    this.#streamVersion ??= await readStreamVersion()
    return this.#streamVersion
  }

  async *send(...[snapshot, parent, signal, versionMax = 1]: Parameters<Port.VolumeStore['send']>) {
    const pool = await this.#openPool()
    const base = parent === undefined ? [] : ['-p', pathOf(pool, { ...snapshot, id: parent })]
    const version = Math.min(versionMax, await this.streamVersion())
    const format = version > 1 ? ['--proto', String(version)] : []
    const args = [...format, ...base, pathOf(pool, snapshot)]
    const text = 'exec btrfs -q send "$@"'
    const stream = streamScript({ what: 'send a snapshot', text, args, signal })
    // A full stream leaves the holes out.
    yield* version > 1 && parent !== undefined ? zerosAsHoles(stream) : stream
  }

  receive(snapshot: Port.SnapshotName, stream: Port.Bytes, signal: AbortSignal): Promise<void> {
    return this.#addSnapshot('receive a snapshot', snapshot, async (what, pool, directory) => {
      const reads = { pool: await realpath(pool.path), pattern: `snapshots/${snapshot.set}_*` }
      const writesOnly = await realpath(directory)
      const args = [reads.pool, writesOnly]
      const input = (await this.#locate()).poolReserve.guard(stream)
      await runScript({ what, text: receive, args, input, writesOnly, reads, signal })
      const [first, ...others] = await readdir(directory, { withFileTypes: true })
      const isOnly = first?.name === nameOf(snapshot) && first.isDirectory() && others.length === 0
      // btrfs makes a subvolume read-only when it is complete.
      if (!isOnly || (await isWritable(path.join(directory, first.name))))
        throw failure(what, `the stream is not the snapshot ${snapshot.id}`)
    })
  }

  #addSnapshot(
    what: string,
    snapshot: Port.SnapshotName,
    fill: (what: string, pool: Pool, directory: string) => Promise<unknown>,
  ): Promise<void> {
    return coded(what, async () => {
      const pool = await this.#openPool()
      await pool.build(pool.at('snapshots', nameOf(snapshot)), (directory) =>
        fill(what, pool, directory),
      )
    })
  }

  #discard(kind: string, name: string, frees?: 'soon'): Promise<void> {
    return coded('delete old data', async () => {
      const { plain, pool } = await this.#locate()
      await pool.open()
      for (const area of [plain, pool]) await area.discard(area.at(kind, name), frees)
    })
  }

  async #locate() {
    const { connection } = this.#options
    if (this.#areas !== undefined) return this.#areas
    const home = path.join(String((await connection.info())['DockerRootDir']), storeDirectoryName)
    const pool = new Pool(home, this.#options)
    this.#areas ??= {
      plain: new Area(home, false),
      pool,
      plainReserve: new Reserve(home, async () => usageOf(await statfs(home))),
      // So a stream also waits for the pool to grow.
      poolReserve: new Reserve(pool.path, async () => (await pool.open()) ?? noSpace),
    }
    return this.#areas
  }

  async #openPool(): Promise<Pool> {
    const { pool } = await this.#locate()
    if ((await pool.open()) === undefined) await pool.create()
    return pool
  }

  async #areaOf(tree: string): Promise<Area> {
    const { plain, pool } = await this.#locate()
    if (await exists(plain.at('trees', tree))) return plain
    if ((await pool.open()) !== undefined && (await exists(pool.at('trees', tree)))) return pool
    throw failure(`find the tree ${tree}`, 'it is not on this machine')
  }

  /** Resolves with the directory of the tree's volumes. */
  #ensureTree({ id, isPooled }: Port.TreeName): Promise<string> {
    return this.#trees.run(id, async () => {
      const area = isPooled ? await this.#openPool() : (await this.#locate()).plain
      const create = isPooled ? createSubvolume : makeDirectory
      if (!(await exists(area.at('trees', id))))
        await area.build(area.at('trees', id), (directory) => create(path.join(directory, 'data')))
      return area.at('trees', id, 'data')
    })
  }

  /** The directory of a volume in the engine, or in a tree. */
  async #dataOf(name: string, tree?: string): Promise<string> {
    if (tree === undefined) {
      const volume = await this.#engine.find(name)
      if (volume !== undefined && volume.path !== volume.mountPoint) await this.#openPool()
      if (volume !== undefined) return volume.path
    } else {
      const data = (await this.#areaOf(tree)).at('trees', tree, 'data')
      if ((await directoriesIn(data)).includes(name)) return path.join(data, name)
    }
    throw failure(`read volume ${name}`, 'it is not on this machine')
  }
}

const nameOf = ({ set, id }: Port.SnapshotName): string => `${set}_${id}`
const pathOf = (pool: Pool, snapshot: Port.SnapshotName): string =>
  pool.at('snapshots', nameOf(snapshot), nameOf(snapshot))

/** Version 2 needs Linux 6.0 and btrfs-progs 6.0. */
async function readStreamVersion(): Promise<number> {
  const text = 'exec btrfs --version'
  const output = await runScript({ what: 'run btrfs', text, args: [], isUnprivileged: true })
  const programs = Number(/\d+/.exec(output)?.[0])
  const kernel = Number(await readFile(kernelStreamVersion, 'utf8').catch(ifMissing))
  return programs >= 6 && kernel >= 2 ? 2 : 1
}

const removeAll = (directory: string): Promise<string> =>
  runScript({ what: 'delete partial data', text: 'exec rm -rf -- "$1"', args: [directory] })

const isWritable = (file: string): Promise<boolean> =>
  access(file, constants.W_OK).then(
    () => true,
    () => false,
  )

/** The file may come from another machine, so it may be anything. */
async function readLabels(data: string, volume: string): Promise<EngineVolume['labels']> {
  const file = path.join(data, '.labels', volume)
  const directory = await lstat(path.dirname(file))
  const found = await lstat(file)
  if (!directory.isDirectory() || !found.isFile() || found.size > labelsBytesMax)
    throw failure(`read the labels of volume ${volume}`, 'they are not a small file')
  // The engine checks the types.
  return JSON.parse(await readFile(file, 'utf8')) as EngineVolume['labels']
}

/** Gives the errors of the file system a code. */
async function coded(what: string, action: () => Promise<void>): Promise<void> {
  try {
    await action()
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? failure(what, describeError(error)) : error
  }
}

async function readAside(area: Area, id: string): Promise<Port.AsideData> {
  const entries = await readdir(area.at('aside', id))
  const cause = asideCauses.find((each) => entries.includes(each)) ?? 'operation'
  return { id, cause, ...(await readData(area.at('aside', id, 'data'))) }
}

async function readData(data: string): ReturnType<Port.VolumeStore['locate']> {
  // Nothing changes the parent directory after its creation or its rename.
  const { ctimeMs } = await stat(path.dirname(data))
  return { path: data, volumes: await directoriesIn(data), sinceMs: Math.floor(ctimeMs) }
}
