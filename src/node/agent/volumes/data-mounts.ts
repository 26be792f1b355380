/**
 * Remembers on which file systems units have data. A unit does not start while one of its host paths belongs to such a
 * file system and that file system is not mounted. `guard.ts` does the same for volumes.
 *
 * `data-mounts.json` in the state directory contains the mount points. Without that file no mount point is
 * known, and no unit waits.
 */
import * as Type from 'typebox'
import { serialQueue } from '../../../base/concurrency/serial-queue.ts'
import { fromUtf8, utf8 } from '../../../base/encoding/bytes.ts'
import type { ContainerSpec } from '../../../base/units/container-spec.ts'
import { describeError } from '../../../base/errors.ts'
import type { UnitName } from '../../../base/ids.ts'
import { templateOfJob } from '../../../base/units/jobs.ts'
import {
  abandonMountHint,
  findMissingMount,
  mountPointOf,
  mountPointsBelow,
} from '../../../core/conditions/mount-missing.ts'
import { jobOf } from '../../../core/reconcile/labels.ts'
import { dataPathsOf, mayHoldData } from '../../../core/units/data-paths.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { type Disk, DiskError, replaceFile } from '../../../ports/files/disk.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { Log } from '../../../ports/log.ts'
import { checker } from '../../wire/calls.ts'

const file = 'data-mounts.json'
/** No machine is expected to have this many units. Beyond this limit, the oldest entries are dropped. */
const unitsMax = 1024
/** Jobs have their own limit, because each scheduled run has a new name and would evict the entry of a stopped unit. */
const jobsMax = 256
/** No unit is expected to use this many file systems. */
const mountPointsMax = 64
const checkEveryMs = 2_000

const checkFile = checker(
  Type.Object({
    v: Type.Literal(1),
    units: Type.Array(
      Type.Object({
        unit: Type.String({ maxLength: 256 }),
        mountPoints: Type.Array(Type.String({ maxLength: 4096 }), { maxItems: mountPointsMax }),
      }),
      { maxItems: unitsMax + jobsMax },
    ),
  }),
)

export interface LocalUnit {
  readonly unit: UnitName
  /** Undefined unless the unit is an instance of a job. */
  readonly job: string | undefined
}

/**
 * The instances of a job share one entry of the file. Otherwise a job with many instances would evict the entries of
 * all other units.
 */
const entryKeyOf = ({ unit, job }: LocalUnit): string =>
  job === undefined ? unit : templateOfJob(job)
const isJobEntry = (entry: string): boolean => entry.endsWith(templateOfJob(''))

export interface RunningUnit extends LocalUnit {
  /** Host paths that are mounted into the unit's container. */
  readonly hostPaths: readonly string[]
}

/** Mount points by unit; a list may be empty. Units come before jobs. In both parts, the latest change comes last. */
type MountPointsByUnit = ReadonlyMap<string, readonly string[]>

export interface DataMountsOptions {
  readonly disk: Disk
  readonly host: Pick<Host, 'mountPoints'>
  readonly clock: Clock
  readonly log: Log
  readonly placedUnits: () => readonly LocalUnit[]
  readonly runningUnits: () => readonly RunningUnit[]
  /** Where the engine keeps its data; undefined before it has answered. */
  readonly enginePath: () => string | undefined
}

function describeUnknownMounts(error: unknown): string {
  const message = `waits until it is known whether its data is mounted: ${describeError(error)}`
  // Without the file, units no longer wait for their disks. So only a file that the disk cannot read is given up.
  if (!(error instanceof DiskError) || error.reason !== 'EIO') return message
  return `${message}. Next: if this lasts, mount all disks with data, and remove ${file} from the state directory`
}

export class DataMounts {
  readonly #options: DataMountsOptions
  /** The mount point that each unit waits for. */
  readonly #awaitedMounts = new Map<UnitName, string>()
  /** Units start concurrently, so each write of the file waits for the one before it and builds on its result. */
  readonly #inOrder = serialQueue()

  constructor(options: DataMountsOptions) {
    this.#options = options
  }

  /** File systems that are not mounted, although units on this machine have data on them or wait for them. */
  async missingMounts(): Promise<readonly string[]> {
    const { host, placedUnits } = this.#options
    const mounted = await host.mountPoints()
    if (mounted === undefined) return []
    await this.#rememberRunning(mounted)
    const recorded = await this.#read()
    const points = [
      ...placedUnits().flatMap((each) => recorded.get(entryKeyOf(each)) ?? []),
      ...this.#awaitedMounts.values(),
    ]
    return [...new Set(points)].filter((point) => !mounted.includes(point)).toSorted()
  }

  /**
   * Records the mount points of running units that have no entry in the file. That happens if the file was removed.
   * For all other units, only the file systems that were mounted when the unit started are recorded, because a later
   * mount below the unit's paths may be temporary.
   */
  async #rememberRunning(mounted: readonly string[]): Promise<void> {
    const recorded = await this.#read()
    const newUnits = this.#options
      .runningUnits()
      .filter((each) => !recorded.has(entryKeyOf(each)))
      .map((each) => [entryKeyOf(each), this.#mountPointsOf(each.hostPaths, mounted)] as const)
    if (newUnits.length > 0) await this.#remember(new Map(newUnits), mounted)
  }

  /**
   * The mount points on which a container with these paths has data. The container's own files and its
   * volumes are in the engine's directory.
   */
  #mountPointsOf(paths: readonly string[], mounted: readonly string[]): string[] {
    const engineData = this.#options.enginePath() ?? '/'
    const mountsAbove = [...paths, engineData].flatMap((path) => mountPointOf(path, mounted) ?? [])
    const mountsBelow = paths.flatMap((path) => mountPointsBelow(path, mounted))
    // Leave out mounts below the engine's data: some storage drivers mount a file system for each container.
    return [...mountsAbove, ...mountsBelow.filter((point) => !point.startsWith(`${engineData}/`))]
  }

  /**
   * Waits until all file systems that hold the container's data are mounted, then remembers them. The unit's paths are
   * checked against the recorded mount points of all units, because the unit may have been renamed. Rejects when
   * `signal` aborts.
   */
  async waitUntilMounted(
    unit: UnitName,
    { HostConfig = {}, Labels: labels = {} }: ContainerSpec,
    report: (message: string) => void,
    signal: AbortSignal,
  ): Promise<void> {
    try {
      await this.#waitForMounts(
        { unit, job: jobOf({ labels }) },
        dataPathsOf(HostConfig),
        report,
        signal,
      )
    } finally {
      this.#awaitedMounts.delete(unit)
    }
  }

  async #waitForMounts(
    local: LocalUnit,
    paths: readonly string[],
    report: (message: string) => void,
    signal: AbortSignal,
  ): Promise<void> {
    while (!signal.aborted) {
      try {
        const missingMount = await this.#findMissingOrRemember(local, paths)
        if (missingMount === undefined) return
        report(
          `waits until ${missingMount} is mounted, because its data is there. Next: mount it; ${abandonMountHint(missingMount)}`,
        )
        this.#awaitedMounts.set(local.unit, missingMount)
      } catch (error) {
        if (!paths.some(mayHoldData)) return
        report(describeUnknownMounts(error))
      }
      await sleep(this.#options.clock, checkEveryMs, signal)
    }
    signal.throwIfAborted()
  }

  /** Resolves with a missing mount point. If there is none, records the unit's mount points. Rejects after a read error. */
  async #findMissingOrRemember(
    local: LocalUnit,
    paths: readonly string[],
  ): Promise<string | undefined> {
    const mounted = await this.#options.host.mountPoints()
    if (mounted === undefined) return undefined
    const recorded = await this.#read()
    const previouslyMounted = [...recorded.values()].flat()
    const missingMount = paths
      .map((path) => findMissingMount(path, { previouslyMounted, mountedNow: mounted }))
      .find((point) => point !== undefined)
    if (missingMount !== undefined) return missingMount
    const key = entryKeyOf(local)
    const points = this.#mountPointsOf(paths, mounted)
    // The entry of a job only grows, so most instances have nothing to add.
    const known = isJobEntry(key) ? recorded.get(key) : undefined
    if (!known || points.some((point) => !known.includes(point)))
      await this.#remember(new Map([[key, points]]), mounted)
    return undefined
  }

  /** Never rejects: a unit starts even if the file cannot be written. */
  #remember(found: MountPointsByUnit, mounted: readonly string[]): Promise<void> {
    const warn = (error: unknown): void =>
      this.#options.log.warn(
        'cannot write data-mounts.json, which lists the mounts that hold unit data',
        { units: [...found.keys()].join(' '), cause: describeError(error) },
      )
    return this.#inOrder(() => this.#write(found, mounted)).catch(warn)
  }

  /** Adds these mount points to the file. Recorded mount points that are not mounted at the moment stay in it. */
  async #write(found: MountPointsByUnit, mounted: readonly string[]): Promise<void> {
    const recorded = await this.#read()
    const changed = [...found].flatMap(([unit, points]) => {
      const oldPoints = recorded.get(unit)
      const kept = (oldPoints ?? []).filter((point) => isJobEntry(unit) || !mounted.includes(point))
      const newPoints = [...new Set([...points, ...kept])].slice(0, mountPointsMax).toSorted()
      return oldPoints?.join('\n') === newPoints.join('\n') ? [] : [[unit, newPoints] as const]
    })
    if (changed.length === 0) return
    const others = [...recorded].filter(([unit]) => !changed.some(([each]) => each === unit))
    const all = [...others, ...changed].map(([unit, mountPoints]) => ({ unit, mountPoints }))
    const units = [
      ...all.filter(({ unit }) => !isJobEntry(unit)).slice(-unitsMax),
      ...all.filter(({ unit }) => isJobEntry(unit)).slice(-jobsMax),
    ]
    await replaceFile(this.#options.disk, file, utf8(JSON.stringify({ v: 1, units })))
  }

  /** Rejects after an error of the disk, which says nothing about the content. A damaged file counts as empty. */
  async #read(): Promise<MountPointsByUnit> {
    const { disk, log } = this.#options
    if (!(await disk.exists(file))) return new Map()
    const content = await disk.readFile(file)
    try {
      const { units } = checkFile(JSON.parse(fromUtf8(content)))
      // Ignore `/`: to stop units from waiting for a lost disk, an operator replaces its mount point in the file with
      // `/`.
      return new Map(
        units.map(({ unit, mountPoints }) => [unit, mountPoints.filter((point) => point !== '/')]),
      )
    } catch (error) {
      log.warn('cannot read data-mounts.json, which lists the mounts that hold unit data', {
        cause: describeError(error),
      })
      return new Map()
    }
  }
}
