/**
 * Keeps a unit from starting with an empty volume instead of the volume that holds its data. The engine creates every
 * missing volume that a container names, and `docker volume prune` deletes every volume that no container names. A unit
 * has no container while it is stopped, between two runs, and after it was unloaded. So the guard does two things:
 * - It holds volumes (`Volumes.hold`): a recorded volume until it is forgotten, and any other while its unit is here.
 * - It notes in a volume's record that the volume exists. If the volume is gone later, its units wait.
 *
 * A volume in the pool is only an entry in the engine, which outlasts a pool that has lost the data. So the pool is asked too.
 *
 * The engine also creates a missing host path. So the record of `UNIT:paths` notes each path that has existed.
 */
import {
  type ContainerSpec,
  externalVolumeLabel,
  type HostConfig,
  projectLabel,
} from '../../../base/units/container-spec.ts'
import { once } from '../../../base/collections/memoize.ts'
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import { isHostPathsVolume } from '../../../base/units/resources.ts'
import {
  missingPathMessage,
  missingVolumeMessage,
  noPoolMessage,
  otherVolumeOptionsMessage,
  poolingFailedMessage,
  poolingMessage,
} from '../../../base/units/waits.ts'
import { ownerOf } from '../../../core/reconcile/labels.ts'
import { textMax } from '../../../core/records/fields.ts'
import { volumes } from '../../../core/records/keyspace.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import { type VolumeRecord, volumePathsMax } from '../../../core/records/schemas/unit.ts'
import type { Stored } from '../../../core/records/record.ts'
import { driverVolumesOf, localVolumesOf } from '../../../core/units/docker/volumes.ts'
import { isWithin, writableDataPathsOf } from '../../../core/units/data-paths.ts'
import { tiedPathsOf } from '../../../core/units/sections/host-paths.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { type Clock, type Timer, waitAtMost } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Volumes } from '../../../ports/engine/volumes.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { Log } from '../../../ports/log.ts'
import type { NewEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import type { VolumeAgent } from '../../volumes/volume-agent.ts'
import { StartNotAllowed } from '../fence.ts'
import { Predecessors, type PredecessorsOptions } from './predecessors.ts'
import type { StoredData, VolumeStore } from '../../../ports/engine/volume-store.ts'

/** Time between two checks on a machine that has volumes. A check lists the records, the held volumes and the pool. */
const checkEveryMs = 10_000

export interface VolumeGuardOptions extends PredecessorsOptions {
  readonly machineId: MachineId
  readonly facts: {
    /** The machine's name, for messages. */
    readonly name: string
    /** False for a machine without a disk. Such a machine loses its volumes at each restart, as expected. */
    readonly durable: boolean
  }
  readonly host: Pick<Host, 'pathState'>
  readonly containers: Pick<Containers, 'volume'>
  readonly volumes: Pick<Volumes, 'held' | 'hold' | 'release'>
  readonly volumeStore: Pick<VolumeStore, 'list' | 'reserve'>
  readonly volumeAgent?: Pick<VolumeAgent, 'reinstall' | 'releaseLost' | 'poolFailureOf'>
  readonly store: Pick<StoreAccess, 'range' | 'transact'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly onEvent: (event: NewEvent & Pick<EventRecord, 'unit' | 'machine'>) => void
}

export class VolumeGuard {
  readonly predecessors: Predecessors
  readonly #options: VolumeGuardOptions
  readonly #checkTask = new CoalescedTask(() => this.#checkAndRepeat())
  #timer: Timer | undefined
  /** The periodic listing of the pool, while it runs. */
  #listing: Promise<StoredData> | undefined
  /** The volumes whose labels were reported to differ from those in a unit file. */
  readonly #reportedLabels = new Set<string>()
  /** By unit: the host paths of its last start, until all of them exist and its record says so. */
  readonly #pathsToRecord = new Map<string, { volume: string; paths: readonly string[] }>()

  constructor(options: VolumeGuardOptions) {
    this.#options = options
    this.predecessors = new Predecessors(options)
    options.signal.addEventListener('abort', () => this.#timer?.cancel(), { once: true })
  }

  /**
   * Called before a container is created, and before the container that it replaces is stopped. Rejects with
   * `StartNotAllowed` while one of the volumes or host paths is gone, or has other options than `spec` asks for.
   */
  async requireVolumes(spec: ContainerUnitSpec, container: ContainerSpec): Promise<void> {
    const { HostConfig = {} } = container
    const { containers, facts, machineId: machine, onEvent } = this.#options
    const unit = spec.name
    if (spec.needs.volumes !== undefined) this.predecessors.observe()
    if (facts.durable) await this.#requirePaths(spec, HostConfig)
    for (const name of facts.durable ? localVolumesOf(HostConfig) : []) {
      if (!(await containers.volume(name)).exists && (await this.#recordOf(name))?.state)
        throw new StartNotAllowed(missingVolumeMessage(name, facts.name), 'unusable-volume')
    }
    await this.#requirePool(spec)
    await this.#requirePlain(spec, container)
    // The engine applies options and labels only when it creates a volume, and ignores them silently afterwards.
    for (const { Source: name, VolumeOptions: wanted } of HostConfig.Mounts ?? []) {
      if (name === undefined || wanted === undefined) continue
      const { exists, options = {}, labels = {} } = await containers.volume(name)
      if (!exists) continue
      if (!sameJson(options, wanted.DriverConfig?.Options ?? options)) {
        throw new StartNotAllowed(otherVolumeOptionsMessage(name, facts.name), 'unusable-volume')
      }
      if (sameJson(labels, { ...labels, ...wanted.Labels }) || this.#reportedLabels.has(name))
        continue
      this.#reportedLabels.add(name)
      const message = `volume ${name} keeps its labels on ${facts.name}: the engine cannot change them`
      onEvent({ kind: 'volume.labels-kept', severity: 'warning', message, unit, machine })
    }
  }

  /** Call this when the engine has connected, and when a unit has a new container with volumes. */
  check(): void {
    this.#checkTask.request()
  }

  /** A unit may mount a volume with a driver or options by its name alone, unless its own project has removed them from the file. */
  async #requirePlain({ project }: ContainerUnitSpec, container: ContainerSpec): Promise<void> {
    const { HostConfig: config = {}, Labels = {} } = container
    const { containers, facts } = this.#options
    if (project === undefined) return
    const withDriver = driverVolumesOf(config)
    for (const name of localVolumesOf(config).filter((each) => !withDriver.includes(each))) {
      if (Object.hasOwn(Labels, externalVolumeLabel(name))) continue
      const { customSetting, labels } = await containers.volume(name)
      if (customSetting !== undefined && labels?.[projectLabel] === project)
        throw new StartNotAllowed(otherVolumeOptionsMessage(name, facts.name), 'unusable-volume')
    }
  }

  /** A lasting unit with a policy starts only when the leader has had its volumes put into the pool. */
  async #requirePool({
    needs,
    volumePolicy,
    job,
    waitsForAttach,
  }: ContainerUnitSpec): Promise<void> {
    const { containers, facts, volumeAgent, volumeStore } = this.#options
    const needsPool = volumePolicy !== undefined && job === undefined && !waitsForAttach
    for (const name of needs.volumes?.filter((each) => !isHostPathsVolume(each)) ?? []) {
      const { isPooled = false } = await containers.volume(name)
      if (!isPooled && !needsPool) continue
      const refuse = (error: unknown): never => {
        throw new StartNotAllowed(noPoolMessage(name, describeError(error)), 'unusable-volume')
      }
      if (!isPooled) {
        await volumeStore.reserve(true, 0).catch(refuse)
        const failure = volumeAgent?.poolFailureOf(name)
        throw failure === undefined
          ? new StartNotAllowed(poolingMessage(name), 'volume-pool')
          : new StartNotAllowed(poolingFailedMessage(name, failure), 'unusable-volume')
      }
      // After a boot, this mounts the pool.
      if (await this.#isInPool(name, () => volumeStore.list()).catch(refuse)) continue
      if ((await this.#recordOf(name))?.state !== undefined)
        throw new StartNotAllowed(missingVolumeMessage(name, facts.name), 'unusable-volume')
      // The volume was forgotten. The next attempt finds no such volume in the engine.
      await volumeAgent?.releaseLost(name)
      throw new StartNotAllowed(poolingMessage(name), 'volume-pool')
    }
  }

  /** Rejects if the pool cannot be read. A pool that is unmounted during a listing looks empty, so a loss needs two. */
  async #isInPool(name: string, list: () => Promise<StoredData>): Promise<boolean> {
    const isIn = ({ trees }: StoredData): boolean =>
      trees.some((tree) => tree.isPooled && tree.wasInstalled && tree.volumes.includes(name))
    return isIn(await list()) || isIn(await this.#options.volumeStore.list())
  }

  /** Rejects if the pool hangs, which must not keep other volumes from being held. */
  async #listInTime(): Promise<StoredData> {
    const { volumeStore, clock } = this.#options
    this.#listing ??= volumeStore.list().finally(() => (this.#listing = undefined))
    const stored = await waitAtMost(clock, checkEveryMs, this.#listing)
    if (stored === undefined) throw new Error('the pool does not answer')
    return stored
  }

  /** For a volume that the engine has. Undefined while the pool cannot be read, which `PoolUnwritable` reports. */
  async #hasData(name: string, list: () => Promise<StoredData>): Promise<boolean | undefined> {
    const { isPooled } = await this.#options.containers.volume(name)
    return isPooled ? this.#isInPool(name, list).catch(() => undefined) : true
  }

  async #requirePaths(spec: ContainerUnitSpec, config: HostConfig): Promise<void> {
    const { host, facts } = this.#options
    const volume = spec.needs.volumes?.find(isHostPathsVolume)
    if (volume === undefined) return
    // Many systems empty `/tmp` at each boot.
    const paths = tiedPathsOf(writableDataPathsOf(config), spec).filter(
      (path) => !isWithin(path, '/tmp') && path.length <= textMax,
    )
    const isNew = !this.#pathsToRecord.has(spec.name)
    this.#pathsToRecord.set(spec.name, { volume, paths })
    if (isNew) this.check()
    for (const path of paths) {
      if ((await host.pathState(path)) !== 'missing') continue
      if ((await this.#recordOf(volume))?.paths?.includes(path) === true)
        throw new StartNotAllowed(missingPathMessage(volume, facts.name, path), 'unusable-volume')
    }
  }

  async #recordOf(name: string): Promise<VolumeRecord | undefined> {
    const { store, machineId, log } = this.#options
    try {
      return (await readLocalRecord(store, volumes, machineId, name))?.value
    } catch (error) {
      log.debug('cannot read the record of a volume', { cause: describeError(error) })
      throw new StartNotAllowed(
        `the unit waits until the agent can read the record of the volume ${name}`,
      )
    }
  }

  async #checkAndRepeat(): Promise<void> {
    const { clock, log, signal } = this.#options
    this.#timer?.cancel()
    const hasVolumes = await this.#checkAll().catch((error: unknown) => {
      log.debug('cannot check the volumes', { cause: describeError(error) })
      return true
    })
    if (hasVolumes && !signal.aborted) this.#timer = clock.after(checkEveryMs, () => this.check())
  }

  /** Resolves with false if the machine has no volumes to look after. */
  async #checkAll(): Promise<boolean> {
    const { store, machineId, clusterId, volumes: engine } = this.#options
    this.predecessors.observe()
    // Take the list first, because the container may be gone when the store has answered.
    const mounted = (this.#options.lastContainerList() ?? []).flatMap((container) => {
      const owner = ownerOf(container)
      if (owner?.clusterId !== clusterId) return []
      return (container.volumes ?? []).map((name) => [name, owner.unit] as const)
    })
    const stored = await listRecords(store, volumes, 'local', { under: [machineId] })
    const records = new Map(stored.map((record) => [record.value.name, record]))
    // Each volume to hold, with its `VolumeHold.unit`.
    const wanted = new Map<string, string>(mounted)
    for (const name of records.keys()) wanted.set(name, '')
    const held = new Map((await engine.held(clusterId)).map(({ volume, unit }) => [volume, unit]))
    const list = once(() => this.#listInTime())
    for (const [volume, unit] of wanted) {
      const record = records.get(volume)
      if (isHostPathsVolume(volume) || record?.value.isLocked === true) continue
      const exists = held.has(volume) || (await this.#hold(volume, unit))
      if (record === undefined) continue
      const hasData = exists && (await this.#hasData(volume, list))
      if (hasData !== undefined) await this.#writeState(record, hasData)
    }
    const placed = this.#options.placedUnits()?.map(({ name }): string => name)
    // No unit has the empty name, so the hold for a record ends with that record.
    for (const [volume, unit] of held)
      if (!wanted.has(volume) && placed?.includes(unit) === false) await engine.release(volume)
    for (const [unit, entry] of [...this.#pathsToRecord]) {
      const record = records.get(entry.volume)
      const isDone = record !== undefined && (await this.#recordPaths(record, entry.paths))
      if ((isDone || placed?.includes(unit) === false) && this.#pathsToRecord.get(unit) === entry)
        this.#pathsToRecord.delete(unit)
    }
    return wanted.size + held.size + this.#pathsToRecord.size > 0
  }

  /** Resolves with true if no path is missing, and the record is up to date. */
  async #recordPaths(record: Stored<VolumeRecord>, paths: readonly string[]): Promise<boolean> {
    const known = new Set(record.value.paths)
    const missing: string[] = []
    for (const path of paths) {
      const state = await this.#options.host.pathState(path)
      if (state === 'durable') known.add(path)
      if (state === 'missing') missing.push(path)
    }
    const exists = !missing.some((path) => known.has(path))
    const isWritten = await this.#writeState(record, exists, [...known].slice(-volumePathsMax))
    return isWritten && missing.length === 0
  }

  /** Resolves with whether the volume exists. */
  async #hold(volume: string, unit: string): Promise<boolean> {
    const { containers, volumes: engine, clusterId, log } = this.#options
    if (!(await containers.volume(volume)).exists)
      await this.#options.volumeAgent?.reinstall(volume)
    const { exists, customSetting } = await containers.volume(volume)
    // The data of a network volume is not deleted with the volume.
    if (!exists || (unit !== '' && customSetting !== undefined)) return exists
    await engine.hold(clusterId, { volume, unit }).catch((error: unknown) => {
      if (isJangadaError(error, 'JGD_ENGINE_DOWN')) throw error
      log.warn('cannot protect a volume from being pruned', { volume, cause: describeError(error) })
    })
    return true
  }

  /**
   * `record` must have been read before the engine was asked, because the volume may be forgotten in between. Resolves with
   * false if the record has changed since.
   */
  async #writeState(record: Stored<VolumeRecord>, exists: boolean, paths?: string[]) {
    const { store, facts, machineId: machine, onEvent } = this.#options
    const { name, unit, state: before } = record.value
    const state = exists ? 'present' : before && 'missing'
    const isSame = state === before && sameJson(paths, record.value.paths)
    if (!facts.durable || state === undefined || isSame) return true
    const { succeeded } = await store.transact({
      compare: [unchanged(record.key, record)],
      then: [volumes.put({ ...record.value, state, ...(paths && { paths }) }, machine, name)],
      otherwise: [],
    })
    const message = paths
      ? missingPathMessage(name, facts.name, `a host path of ${unit}`)
      : missingVolumeMessage(name, facts.name)
    if (succeeded && !exists && state !== before)
      onEvent({ kind: 'volume.missing', severity: 'alarm', message, unit, machine })
    return succeeded
  }
}
