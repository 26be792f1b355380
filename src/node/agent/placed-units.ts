/**
 * The units that are placed on this machine, with their parsed files. The placements are unknown until the first
 * listing, which is a linearizable read. A later listing is ignored if the agent has already seen a newer revision.
 */
import { describeError } from '../../base/errors.ts'
import {
  type Generation,
  type MachineId,
  type Revision,
  type UnitName,
  unitName,
} from '../../base/ids.ts'
import type { DesiredUnit, UnitRules } from '../../core/reconcile/types.ts'
import { generationOf, launchRevisionOf, placements } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { PlacementRecord } from '../../core/records/schemas/unit.ts'
import type { KeyValue, StoreEvent } from '../../core/store/types.ts'
import type { ContainerUnitSpec, HostUnitSpec, UnitSpec } from '../../core/units/types.ts'
import { hasStartHooks } from '../../core/units/hooks.ts'
import { parseHostUnit, parseUnit } from '../../core/units/unit.ts'
import { sleep, type Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { type RangeCopy, follow } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { isTiedToMachine } from '../cluster-state/unit-files.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { requiredNetworks } from './resources/networks.ts'
import { readPinnedImage, readUnit } from '../cluster-state/units.ts'
import { pinnableImageOf } from '../../core/units/pinnable-image.ts'

/** Time between two reads of a unit that is missing in the store or differs from its placement. */
const readAgainAfterMs = 200
/** The maximum number of unit file problems that are reported in a unit's state. */
const reasonsMax = 3

export interface PlacedUnitsOptions {
  readonly machineId: MachineId
  readonly store: StoreAccess
  readonly clock: Clock
  readonly log: Log
  readonly onChange: () => void
  /**
   * Called after each full listing. `onPlacementRemoved` might not have been called for placements that were
   * removed before the listing.
   */
  readonly onListed: () => void
  /** A placement was removed. Called before `onChange`. */
  readonly onPlacementRemoved: (unit: UnitName) => void
}

interface PlacedFile {
  readonly hash: string
  readonly fileState: DesiredUnit['fileState']
  readonly spec: UnitSpec | undefined
  /**
   * Parses the file of a container unit as a host unit. Present only if the unit is allowed to run as a host unit
   * (under systemd).
   */
  readonly asHostUnit?: () => HostUnitSpec | undefined
  /** The revision at which the unit was created. Set together with `spec`. */
  readonly unitRevision?: Revision
}

export class PlacedUnits implements RangeCopy {
  readonly #options: PlacedUnitsOptions
  readonly #view: RecordView<PlacementRecord, [string, string]>
  readonly #files = new Map<UnitName, PlacedFile>()
  /** The generation of the placement for which each entry of `#files` was read. */
  readonly #generations = new Map<UnitName, Generation>()
  #signal: AbortSignal | undefined
  /** The highest revision at which the agent has read these placements. */
  #newestRevision = 0

  constructor(options: PlacedUnitsOptions) {
    this.#options = options
    this.#view = new RecordView(placements, () => undefined)
  }

  /** Runs until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void> {
    this.#signal = signal
    const range = placements.under(this.#options.machineId)
    return follow({ ...this.#options, range, copy: this, signal, consistency: 'linearizable' })
  }

  /** Undefined until the first listing, and while the current listing is older than a revision already seen. */
  get desired(): readonly DesiredUnit[] | undefined {
    const { revision } = this.#view
    if (revision === undefined || revision < this.#newestRevision) return undefined
    return this.#view.values.map(({ unit }) => this.#desiredUnit(unit))
  }

  /** The container unit with this hash; undefined while it has not been read, or if it cannot be parsed. */
  specOf(unit: UnitName, hash: string): ContainerUnitSpec | undefined {
    const spec = this.#fileOf(unit, hash)?.spec
    return spec?.runsAs === 'container' ? spec : undefined
  }

  /** Like `specOf`, for a host unit. */
  hostSpecOf(unit: UnitName, hash: string): HostUnitSpec | undefined {
    const spec = this.#fileOf(unit, hash)?.spec
    return spec?.runsAs === 'host' ? spec : undefined
  }

  /**
   * Parses a container unit as a host unit, so that a timer, path or socket can activate it. Undefined if the unit is
   * not allowed to run as a host unit.
   */
  specIfActivated(unit: UnitName, hash: string): HostUnitSpec | undefined {
    return this.#fileOf(unit, hash)?.asHostUnit?.()
  }

  /** The units that a container unit requires. Empty if its submitter lacked the permission `host-units`. */
  requiredUnitsToStart(unit: UnitName, hash: string): readonly string[] {
    const spec = this.specOf(unit, hash)
    return spec?.mayRunOnHost ? [...spec.dependencies.requires, ...spec.dependencies.bindsTo] : []
  }

  #fileOf(unit: UnitName, hash: string): PlacedFile | undefined {
    const file = this.#files.get(unit)
    return file?.hash === hash ? file : undefined
  }

  /**
   * The unit's creation revision, which changes when the unit is destroyed and submitted again. Undefined while the
   * unit's file is not known.
   */
  unitRevisionOf(unit: UnitName): Revision | undefined {
    return this.#files.get(unit)?.unitRevision
  }

  /** The files of all placed container units. Undefined until the files of all units are known. */
  get specs(): readonly ContainerUnitSpec[] | undefined {
    const specs = this.desired?.map(({ name, hash }) => this.#fileOf(name, hash)?.spec)
    if (specs?.every((spec) => spec !== undefined) !== true) return undefined
    return specs.filter((spec) => spec.runsAs === 'container')
  }

  reset(items: readonly KeyValue[], at: Revision): void {
    if (at < this.#newestRevision) {
      this.#options.log.warn('received stale placements; waiting for newer ones', {
        at,
        newest: this.#newestRevision,
      })
    }
    this.#view.reset(items, at)
    this.#placementsChanged(at)
    this.#options.onListed()
  }

  change(events: readonly StoreEvent[], at: Revision): void {
    this.#view.change(events, at)
    for (const event of events) {
      const [, unit] = event.kind === 'delete' ? placements.partsOf(event.key) : []
      if (unit !== undefined) this.#options.onPlacementRemoved(unitName(unit))
    }
    if (events.length > 0) this.#placementsChanged(at)
    else this.#newestRevision = Math.max(this.#newestRevision, at)
  }

  #placementsChanged(at: Revision): void {
    this.#newestRevision = Math.max(this.#newestRevision, at)
    const placed = new Set<string>()
    for (const stored of this.#view.items.values()) {
      placed.add(stored.value.unit)
      this.#readUnit(stored)
    }
    for (const unit of this.#files.keys().filter((each) => !placed.has(each))) {
      this.#files.delete(unit)
      this.#generations.delete(unit)
    }
    this.#options.onChange()
  }

  #desiredUnit(unit: string): DesiredUnit {
    const name = unitName(unit)
    const stored = this.#placementOf(name) as Stored<PlacementRecord>
    const { hash, desired: desiredState, fence, ended, desiredRevision, displaced } = stored.value
    const isLeaving = fence?.leaving === true
    const file = this.#files.get(name)
    const fileState = file?.hash === hash ? file.fileState : ({ kind: 'reading' } as const)
    return {
      name,
      generation: generationOf(stored),
      hash,
      desiredState,
      ...(desiredState === 'launched'
        ? { launchRevision: launchRevisionOf(stored) }
        : { stopRevision: isLeaving ? undefined : desiredRevision }),
      stopGraceMs: stored.value.stopGraceMs,
      retries: stored.value.retries,
      hold: stored.value.hold,
      isLeaving,
      ...(displaced && { isDisplaced: true }),
      ended,
      fileState,
    }
  }

  #placementOf(unit: UnitName): Stored<PlacementRecord> | undefined {
    return this.#view.get(this.#options.machineId, unit)
  }

  #readUnit(placed: Stored<PlacementRecord>): void {
    const name = unitName(placed.value.unit)
    const { hash } = placed.value
    const generation = generationOf(placed)
    if (this.#files.get(name)?.hash === hash && this.#generations.get(name) === generation) return
    this.#generations.set(name, generation)
    this.#files.set(name, { hash, fileState: { kind: 'reading' }, spec: undefined })
    void this.#readUntilFound(name, hash, placed.modRevision)
  }

  async #readUntilFound(name: UnitName, hash: string, minRevision: Revision): Promise<void> {
    const isStillPlaced = (): boolean =>
      this.#signal?.aborted !== true && this.#placementOf(name)?.value.hash === hash
    while (isStillPlaced()) {
      let file: PlacedFile | undefined
      try {
        file = await this.#readOnce(name, hash, minRevision)
      } catch (error) {
        this.#options.log.warn('cannot read a unit', {
          unit: name,
          cause: describeError(error),
        })
      }
      if (!isStillPlaced()) return
      if (file !== undefined) {
        this.#files.set(name, file)
        this.#options.onChange()
        if (file.fileState.kind !== 'refused' || file.fileState.load !== 'not-found') return
      }
      await sleep(this.#options.clock, readAgainAfterMs, this.#signal)
    }
  }

  async #readOnce(name: UnitName, hash: string, minRevision: Revision): Promise<PlacedFile> {
    const { store, machineId: machine } = this.#options
    const stored = await readUnit(store, name, { machine, minRevision })
    if (stored?.value.hash !== hash) {
      const message = 'the store no longer has the content of the unit that was placed'
      return { hash, fileState: { kind: 'refused', load: 'not-found', message }, spec: undefined }
    }
    const { value: record, createRevision: unitRevision } = stored
    const parsed = parseUnit(name, record.file)
    if (parsed.ok) {
      if (parsed.spec.runsAs === 'host') {
        const rules = hostDependencyRules(parsed.spec)
        return { hash, fileState: { kind: 'ready', rules }, spec: parsed.spec, unitRevision }
      }
      const isPinnable = pinnableImageOf(parsed.spec) !== undefined
      const pinnedImage = isPinnable ? await readPinnedImage(store, record) : undefined
      const { revision: id, file } = record
      const isUnpinned = isPinnable && pinnedImage === undefined && id !== undefined
      const spec: ContainerUnitSpec = {
        ...parsed.spec,
        ...(pinnedImage?.name === parsed.spec.image && { pinnedImage }),
        ...(isUnpinned && { unpinnedRevision: { id, file } }),
        ...(record.mayRunOnHost && { mayRunOnHost: true }),
        ...(record.isUnprivileged && { isUnprivileged: true }),
      }
      // A host unit runs the `docker` CLI, which cannot provide Jangada's secrets and blobs.
      const mayRunOnHost =
        record.mayRunOnHost === true && spec.secrets.length + spec.blobs.length === 0
      return {
        hash,
        fileState: {
          kind: 'ready',
          rules: { ...rulesOf(spec), skipsDelay: record.turn?.skipsDelay === true },
        },
        spec,
        unitRevision,
        ...(mayRunOnHost && { asHostUnit: hostUnitParser(name, record.file) }),
      }
    }
    const reasons = parsed.problems.map(({ line, reason }) => `line ${line}: ${reason}`)
    const message = reasons.slice(0, reasonsMax).join('; ')
    return { hash, fileState: { kind: 'refused', load: 'error', message }, spec: undefined }
  }
}

/**
 * Global units and job instances have no start limit: no other machine can take over a global unit, and a job keeps
 * its own count of each instance's attempts.
 */
const noStartLimit = { burst: Infinity, resetAfterMs: 0 }

/** Returns a function that parses the file on the first call, and caches the result. */
function hostUnitParser(name: UnitName, file: string): () => HostUnitSpec | undefined {
  let parsed: ReturnType<typeof parseHostUnit> | undefined
  return () => {
    parsed ??= parseHostUnit(name, file, { line: 0, reason: 'another unit activates it' })
    return parsed.ok ? parsed.spec : undefined
  }
}

const dependencyRules = (spec: UnitSpec) => ({
  after: spec.dependencies.after,
  requires: spec.dependencies.requires,
  bindsTo: spec.dependencies.bindsTo,
  before: spec.dependencies.before,
  mayBeAbsent: spec.dependencies.systemServices,
})

/**
 * systemd restarts a host unit and counts its failures. When systemd gives up, the unit moves to another machine. So
 * these rules have no restarts, and the first failure reaches the start limit (except for a global unit).
 */
export const hostDependencyRules = (spec: HostUnitSpec): UnitRules => ({
  ...dependencyRules(spec),
  restart: 'no',
  restartDelayMs: 0,
  startLimit: spec.placement.global ? noStartLimit : { burst: 1, resetAfterMs: 0 },
  ignoreFailure: false,
})

const rulesOf = (spec: ContainerUnitSpec): UnitRules => ({
  ...dependencyRules(spec),
  restart: spec.restart,
  restartDelayMs: spec.restartDelayMs,
  startLimit: spec.placement.global || spec.job ? noStartLimit : spec.startLimit,
  mayMove: !spec.placement.global && spec.job === undefined && spec.placement.group === undefined,
  isJobInstance: spec.job !== undefined,
  autoRemoves: spec.autoRemoves === true,
  hasStartHooks: hasStartHooks(spec),
  ignoreFailure: spec.container.ignoreFailure,
  remainsAfterExit: spec.remainsAfterExit,
  restartsUnhealthy: spec.restartsUnhealthy,
  containerName: spec.containerName,
  links: spec.links,
  networks: requiredNetworks(spec),
  startConditions: spec.startConditions,
  update: spec.update,
  orderScope: spec.orderScope,
})

/** Whether the leader leaves the unit on a machine that cannot start it. */
export const staysOnItsMachine = (spec: ContainerUnitSpec): boolean =>
  isTiedToMachine(spec) || spec.placement.fencing === 'stop'
