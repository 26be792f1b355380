/**
 * Keeps a unit from starting with an empty volume instead of the volume that holds its data. An engine has no volumes
 * if it starts before its disk is mounted, or on a new disk. When a container mounts a volume, the engine then creates
 * an empty one. To prevent this, a volume's record contains the id of the volume's disk, and a unit waits while the
 * engine uses another disk.
 */
import type { ContainerSpec } from '../../../base/units/container-spec.ts'
import { describeError } from '../../../base/errors.ts'
import type { MachineId, UnitName } from '../../../base/ids.ts'
import { features, firstFeatureLevel } from '../../../core/records/features.ts'
import { clusterSettings, volumes } from '../../../core/records/keyspace.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import type { VolumeRecord } from '../../../core/records/schemas/unit.ts'
import type { Stored } from '../../../core/records/record.ts'
import { localVolumesOf } from '../../../core/units/docker/volumes.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Log } from '../../../ports/log.ts'
import type { NewEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import { StartNotAllowed } from '../fence.ts'

/** Time between two attempts to write a record. */
const retryMs = 5_000
/** Time between two checks for a record that the leader has not created yet. */
const recordCheckMs = 60_000

export interface VolumeGuardOptions {
  readonly machineId: MachineId
  readonly facts: {
    /** The machine's name, for messages. */
    readonly name: string
    /** False for a machine without a disk. Such a machine loses its volumes at each restart, as expected. */
    readonly durable: boolean
  }
  readonly containers: Pick<Containers, 'volume'>
  readonly store: Pick<StoreAccess, 'range' | 'transact'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly onEvent: (event: NewEvent & Pick<EventRecord, 'unit' | 'machine'>) => void
}

export class VolumeGuard {
  readonly #options: VolumeGuardOptions
  /** The names of the volumes whose disk id is being written to their record. */
  readonly #writing = new Set<string>()
  /** Volumes that were reported as missing and have not been seen since. */
  readonly #reportedMissing = new Set<string>()

  constructor(options: VolumeGuardOptions) {
    this.#options = options
  }

  /**
   * Called before a container is created. Rejects with `StartNotAllowed` while one of the container's volumes is on a
   * disk that the engine does not have. The engine is allowed to create any other missing volume, because that volume
   * is new, was removed by hand, or was forgotten with `jangada volumes forget`.
   */
  async requireVolumes(unit: UnitName, spec: ContainerSpec): Promise<void> {
    if (!this.#options.facts.durable) return
    for (const name of localVolumesOf(spec.HostConfig ?? {})) {
      const { exists, disk } = await this.#options.containers.volume(name)
      if (disk === undefined) continue
      if (!exists && (await this.#isOnOtherDisk(name, disk))) throw this.#reportMissing(unit, name)
      this.#reportedMissing.delete(name)
    }
  }

  /** Called when a container has these volumes. Stores the id of each volume's disk in the volume's record. */
  recordDisks(names: readonly string[]): void {
    if (!this.#options.facts.durable) return
    for (const name of names) {
      if (this.#writing.has(name)) continue
      this.#writing.add(name)
      void this.#writeUntilDone(name)
    }
  }

  async #isOnOtherDisk(name: string, disk: string): Promise<boolean> {
    try {
      const record = await this.#read(name)
      return record?.value.disk !== undefined && record.value.disk !== disk
    } catch (error) {
      this.#options.log.debug('cannot read the record of a volume', { cause: describeError(error) })
      throw new StartNotAllowed(
        `the unit waits until the agent can read the record of the volume ${name}`,
      )
    }
  }

  #read(name: string): Promise<Stored<VolumeRecord> | undefined> {
    return readLocalRecord(this.#options.store, volumes, name, this.#options.machineId)
  }

  #reportMissing(unit: UnitName, volume: string): StartNotAllowed {
    const { facts, machineId: machine, log, onEvent } = this.#options
    const message =
      `volume ${volume} is missing on ${facts.name}: the disk with the data of its container engine is not ` +
      `mounted, or was replaced. Next: mount it and restart the engine. If the data is lost: jangada unload ${unit}, ` +
      `then jangada volumes forget ${volume}, then jangada start ${unit}`
    if (!this.#reportedMissing.has(volume)) {
      this.#reportedMissing.add(volume)
      log.warn(message, { unit })
      onEvent({ kind: 'volume.missing', severity: 'alarm', message, unit, machine })
    }
    return new StartNotAllowed(message)
  }

  /** Ends when the record contains the disk id, or when the volume is gone. Never rejects. */
  async #writeUntilDone(name: string): Promise<void> {
    const { clock, log, signal } = this.#options
    while (!signal.aborted) {
      let retryInMs: number | undefined = retryMs
      try {
        retryInMs = await this.#write(name)
      } catch (error) {
        log.debug('cannot write the record of a volume', { cause: describeError(error) })
      }
      if (retryInMs === undefined) break
      await sleep(clock, retryInMs, signal)
    }
    this.#writing.delete(name)
  }

  /** Resolves with the time until the next attempt, or with undefined when nothing is left to write. */
  async #write(name: string): Promise<number | undefined> {
    const { store, containers, machineId } = this.#options
    const record = await this.#read(name)
    // Ask the engine after reading the record. Otherwise a volume that is forgotten and recreated in between could be
    // recorded with the old volume's disk.
    const { exists, disk } = await containers.volume(name)
    if (!exists || disk === undefined || record?.value.disk === disk) return undefined
    // After an upgrade, the leader creates records for the volumes of older units. A volume whose name
    // contains the machine's id or host name never gets a record.
    if (record === undefined) return recordCheckMs
    const settings = await readLocalRecord(store, clusterSettings, 'cluster')
    const level = settings?.value.featureLevel ?? firstFeatureLevel
    if (level < features.volumeDisks) return recordCheckMs
    const { succeeded } = await store.transact({
      compare: [unchanged(record.key, record)],
      then: [volumes.put({ ...record.value, disk }, name, machineId)],
      otherwise: [],
    })
    return succeeded ? undefined : retryMs
  }
}
