/**
 * Caches, from one plan to the next, which machines cannot run a unit, and why. If a unit fits nowhere, the
 * next plan checks only the machines that have changed since. Units with the same rules
 * and needs share one `CachedResults`. A unit with `MachineID=` or `MachineOf=` has few candidates
 * (`requestedMachines`), and is checked without the cache.
 *
 * Invariant: results are correct for all machines that have not changed since `CachedResults.version`.
 */
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import type { PlacementRules } from '../../../base/units/placement-rules.ts'
import type { Availability } from '../availability.ts'
import type { MachineState } from '../scheduler-view.ts'
import type { SchedulerState } from '../scheduler-state.ts'
import { preemptionFor, type Preemption } from '../preemption.ts'
import { isReplaceable, type ReplacesRelation } from '../constraints/replaces.ts'
import { obstacleTitles, obstacleOf, type ObstacleKind } from '../constraints/list.ts'
import { requestedMachines } from '../search.ts'
import type { ObstacleCounts } from '../decisions.ts'
import type { SchedulerUnit } from '../types.ts'
import type { BitSet } from './bit-set.ts'

/**
 * The total size limit of the cache. At this limit, all results are dropped. A result takes one byte.
 */
const maxBytes = 64 * 2 ** 20

const kinds = [...obstacleTitles.keys()]
const codes = new Map(kinds.map((kind, at) => [kind, at + 2]))
/** The two result codes that are not obstacle kinds: the machine accepts the unit, and the machine is not ready. */
const noObstacle = 0
const notReady = 1
const wrongMetadata = codes.get('metadata') as number

/** Rules that never refuse a machine. They only affect the ranking of machines, or when a unit may leave. */
const ignoredRules: { readonly [K in keyof PlacementRules]?: undefined } = {
  spread: undefined,
  prefer: undefined,
  strategy: undefined,
  priority: undefined,
  fencingTimeoutMs: undefined,
  fencingGraceMs: undefined,
  minAvailable: undefined,
}

interface Key {
  readonly text: string
  /** `text` is valid while `SchedulerState.patterns` has this version, and `replacesRelation` is the same. */
  readonly version: number
  readonly replacesRelation: ReplacesRelation
}

class CachedResults {
  readonly results: Uint8Array
  /** The number of machines with each result. The index is the result's code, as in `results`. */
  readonly #counts: number[]
  /** The `MachineTable.version` to which `results` were last updated; -1: never. */
  version = -1
  /** Keyed by priority: the `MachineTable.version` at which no machine had units that could be preempted. */
  readonly noPreemptionVersion = new Map<number, number>()
  /**
   * By priority: when `preemption` last returned 'waits'. That result is reused while the plan (identified by
   * its `Availability`) and the `MachineTable.version` stay the same.
   */
  readonly lastWaits = new Map<number, { readonly plan: Availability; readonly version: number }>()

  constructor(size: number) {
    this.results = new Uint8Array(size).fill(notReady)
    this.#counts = Array.from({ length: kinds.length + 2 }, () => 0)
    this.#counts[notReady] = size
  }

  set(position: number, result: number): void {
    const previousResult = this.results[position] as number
    this.#counts[previousResult] = (this.#counts[previousResult] as number) - 1
    this.#counts[result] = (this.#counts[result] as number) + 1
    this.results[position] = result
  }

  get fitsNowhere(): boolean {
    return this.#counts[noObstacle] === 0
  }

  counts(): ObstacleCounts {
    const found: Partial<Record<ObstacleKind, number>> = {}
    for (const [at, kind] of kinds.entries()) {
      const count = this.#counts[at + 2] as number
      if (count > 0) found[kind] = count
    }
    return found
  }
}

export class ObstacleCache {
  readonly #cluster: SchedulerState
  readonly #cache = new Map<string, CachedResults>()
  readonly #globals = new WeakMap<SchedulerUnit, CachedResults>()
  readonly #keys = new WeakMap<SchedulerUnit, Key>()
  readonly #cachedCounts = new WeakMap<
    CachedResults,
    { readonly version: number; readonly counts: ObstacleCounts }
  >()
  /** The number of machines when the cache was last used. */
  #machineCount = 0

  constructor(cluster: SchedulerState) {
    this.#cluster = cluster
  }

  /** Whether the cache shows that no machine may run the unit. The cached results are updated first. */
  *isKnownToFitNowhere(unit: SchedulerUnit): Generator<undefined, boolean> {
    if (this.#cache.size === 0 || requestedMachines(unit, this.#cluster) !== undefined) return false
    const cached = this.#get(this.#keyOf(unit))
    if (cached === undefined) return false
    yield* this.#update(cached, unit)
    return cached.fitsNowhere
  }

  /**
   * The number of machines that refuse the unit, by kind of obstacle. Call this only for a unit that no machine accepts.
   */
  *countsFor(unit: SchedulerUnit): Generator<undefined, ObstacleCounts> {
    const requested = requestedMachines(unit, this.#cluster)
    if (requested !== undefined) return this.#countsOfRequested(unit, requested)
    const cached = yield* this.#resultsFor(unit)
    const found = this.#cachedCounts.get(cached)
    if (found?.version === cached.version) return found.counts
    const counts = cached.counts()
    this.#cachedCounts.set(cached, { version: cached.version, counts })
    return counts
  }

  /**
   * `requested`: the machines that the unit's `MachineID=`, `MachineOf=` or `Group=` allows. Every other ready
   * machine is counted, without a check, as excluded by that option or by `MachineMetadata=`.
   */
  #countsOfRequested(unit: SchedulerUnit, requested: readonly MachineState[]): ObstacleCounts {
    const { machineTable } = this.#cluster
    const counts: Partial<Record<ObstacleKind, number>> = {}
    const count = (kind: ObstacleKind | undefined, by: number): void => {
      if (kind !== undefined && by > 0) counts[kind] = (counts[kind] ?? 0) + by
    }
    for (const state of requested) count(this.#obstacleKind(unit, state), 1)
    const others = machineTable.readyCount() - requested.length
    if (unit.rules.machineId !== undefined) count('otherMachine', others)
    else {
      // `eligible`: the machines that match `MachineMetadata=`; undefined means all machines.
      // `eligibleCount`: the number of requested machines that match.
      // `otherEligibleCount`: the number of other ready machines that match. `MachineOf=` or `Group=` excludes them.
      const eligible = machineTable.metadataIndex.eligible(unit.rules)
      const eligibleCount = requested.filter(
        (state) => eligible?.has(machineTable.positionOf(state)) ?? true,
      ).length
      const otherEligibleCount = machineTable.readyCount(eligible) - eligibleCount
      count('metadata', others - otherEligibleCount)
      count(unit.rules.group === undefined ? 'peerElsewhere' : 'groupElsewhere', otherEligibleCount)
    }
    return counts
  }

  /**
   * The units that this unit may preempt, and their machine. A machine with no units to preempt is not checked again
   * until it changes.
   */
  *preemption(
    unit: SchedulerUnit,
    available: Availability,
  ): Generator<undefined, Preemption | 'waits' | undefined> {
    const requested = requestedMachines(unit, this.#cluster)
    if (requested !== undefined)
      return yield* preemptionFor(unit, this.#cluster, available, requested)
    const { machineTable } = this.#cluster
    const { noPreemptionVersion, lastWaits } = yield* this.#resultsFor(unit)
    const { priority } = unit.rules
    const lastWait = lastWaits.get(priority)
    if (lastWait?.plan === available && lastWait.version === machineTable.version) return 'waits'
    const changed = machineTable.changedSince(noPreemptionVersion.get(priority) ?? -1)
    const positions = changed.and(machineTable.ready).positions()
    const states = positions.map((position) => machineTable.at(position))
    const found = yield* preemptionFor(unit, this.#cluster, available, states)
    if (found === undefined) noPreemptionVersion.set(priority, machineTable.version)
    if (found === 'waits')
      lastWaits.set(priority, { plan: available, version: machineTable.version })
    return found
  }

  /**
   * Calls `visit` with each ready machine that has changed since the last call for this global unit, unless
   * `MachineMetadata=` excludes the machine. `visit` returns the obstacle there, or undefined.
   */
  *visitForGlobal(
    unit: SchedulerUnit,
    visit: (state: MachineState) => ObstacleKind | undefined,
  ): Generator<undefined> {
    const { machineTable } = this.#cluster
    let cached = this.#globals.get(unit)
    if (cached?.results.length !== machineTable.size) cached = new CachedResults(machineTable.size)
    this.#globals.set(unit, cached)
    if (cached.version === machineTable.version) return
    const changed = machineTable.changedSince(cached.version)
    cached.version = machineTable.version
    yield* this.#check(cached, changed, unit, visit)
  }

  countsForGlobal(unit: SchedulerUnit): ObstacleCounts {
    return this.#globals.get(unit)?.counts() ?? {}
  }

  *#resultsFor(unit: SchedulerUnit): Generator<undefined, CachedResults> {
    const cached = this.#getOrCreate(this.#keyOf(unit))
    yield* this.#update(cached, unit)
    return cached
  }

  *#update(cached: CachedResults, unit: SchedulerUnit): Generator<undefined> {
    const { machineTable } = this.#cluster
    if (cached.version === machineTable.version) return
    const changed = machineTable.changedSince(cached.version)
    yield* this.#check(cached, changed, unit, (state) => this.#obstacleKind(unit, state))
    cached.version = machineTable.version
  }

  /** Stores the results of the `changed` machines. Calls `check` only where the indexes do not give the result. */
  *#check(
    cached: CachedResults,
    changed: BitSet,
    unit: SchedulerUnit,
    check: (state: MachineState) => ObstacleKind | undefined,
  ): Generator<undefined> {
    const { machineTable } = this.#cluster
    const { ready, metadataIndex } = machineTable
    // On a ready machine, wrong metadata is the first obstacle, so the metadata index gives the result without a check.
    // This does not hold if the unit has `MachineID=` or is already placed on the machine.
    const isMetadataFirst =
      unit.rules.machineId === undefined && (unit.rules.global || !this.#isOnReadyMachine(unit))
    const eligible = isMetadataFirst ? metadataIndex.eligible(unit.rules) : undefined
    const toCheck: number[] = []
    for (const position of changed.positions()) {
      if (!ready.has(position)) cached.set(position, notReady)
      else if (eligible?.has(position) === false) cached.set(position, wrongMetadata)
      else toCheck.push(position)
    }
    yield* forEachYielding(toCheck, (position) => {
      cached.set(position, codeOf(check(machineTable.at(position))))
    })
  }

  #obstacleKind(unit: SchedulerUnit, state: MachineState): ObstacleKind | undefined {
    // If the unit is already on this machine, it has to move, usually because the machine is being drained.
    return state.units.has(unit.name) ? 'draining' : obstacleOf(unit, state, this.#cluster)?.kind
  }

  #get(key: string): CachedResults | undefined {
    const size = this.#cluster.machineTable.size
    if (this.#machineCount !== size) this.#cache.clear()
    this.#machineCount = size
    return this.#cache.get(key)
  }

  #getOrCreate(key: string): CachedResults {
    const existing = this.#get(key)
    if (existing !== undefined) return existing
    if ((this.#cache.size + 1) * this.#machineCount > maxBytes) this.#cache.clear()
    const cached = new CachedResults(this.#machineCount)
    this.#cache.set(key, cached)
    return cached
  }

  /** Returns the same key for units with the same rules and needs. The result for a group depends on all its units. */
  #keyOf(unit: SchedulerUnit): string {
    const { group } = unit.rules
    if (group === undefined) return this.#keyOfOne(unit)
    const { groups } = this.#cluster
    const keys = [...groups.membersOf(group), ...groups.unloadedWithVolumes(group)].map(
      (each) => `${each.name} ${each.wanted} ${this.#keyOfOne(each)}`,
    )
    return [unit.name, ...keys].join('\n')
  }

  #keyOfOne(unit: SchedulerUnit): string {
    const { patterns, replacesRelation } = this.#cluster
    const cachedKey = this.#keys.get(unit)
    let text = cachedKey?.text
    if (
      cachedKey?.version !== patterns.version ||
      cachedKey.replacesRelation !== replacesRelation
    ) {
      text = this.#makeKey(unit)
      this.#keys.set(unit, { text, version: patterns.version, replacesRelation })
    }
    // In two cases, results apply to this unit only and cannot be shared. If the unit is leaving a machine, it can
    // reuse the capacity that is still reserved for it there. If it is placed on a ready machine, it cannot move to
    // that machine, or to one that is being drained.
    const isPlaced = this.#isOnReadyMachine(unit)
    const hasOwnKey = this.#cluster.leavingUnits.has(unit.name) || isPlaced
    return `${hasOwnKey ? unit.name : ''} ${isPlaced} ${this.#volumeLocations(unit)} ${text}`
  }

  /**
   * The machines that have the unit's volumes. They are part of the cache key, because they affect the result and can
   * change although no machine has changed.
   */
  #volumeLocations({ needs }: SchedulerUnit): string {
    if (needs.volumes === undefined) return ''
    const { volumes } = this.#cluster
    const locationsOf = (name: string): string[] =>
      Array.from(volumes.holdersOf(name).keys(), (id) => `${id} ${volumes.hasRecord(name, id)}`)
    return needs.volumes.map((name) => locationsOf(name).toSorted().join()).join(';')
  }

  #makeKey(unit: SchedulerUnit): string {
    const { name, rules, needs, crashes, excludedByJob, endedOnMachine } = unit
    const { patterns, replacesRelation } = this.#cluster
    return JSON.stringify([
      { ...rules, ...ignoredRules },
      [needs, crashes?.hold, excludedByJob, endedOnMachine !== undefined, isReplaceable(unit)],
      unit.isJobInstance,
      // The name decides which units this one replaces, and which units would replace it.
      rules.replaces.length > 0 || replacesRelation.cycles.has(name) ? name : '',
      patterns.matching(name).toSorted(),
    ])
  }

  /**
   * Whether the unit is on a ready machine and needs another one, for example because its machine is being
   * drained. That machine's refusal then applies to this unit only.
   */
  #isOnReadyMachine({ name }: SchedulerUnit): boolean {
    for (const id of this.#cluster.machinesOf(name)) {
      if (this.#cluster.machines.get(id)?.machine.status === 'ready') return true
    }
    return false
  }
}

const codeOf = (kind: ObstacleKind | undefined): number =>
  kind === undefined ? noObstacle : (codes.get(kind) as number)
