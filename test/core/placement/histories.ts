/**
 * Generates *histories* for property tests: random sequences of changes to a small cluster. They use few names, so that
 * many rules apply to the same units.
 */
import { deepStrictEqual } from 'node:assert/strict'
import type { MachineId, UnitName } from '../../../src/base/ids.ts'
import type { Decision, Plan } from '../../../src/core/placement/decisions.ts'
import type {
  SchedulerLeavingUnit,
  SchedulerMachine,
  SchedulerPlacement,
  SchedulerUnit,
  SchedulerVolume,
  Snapshot,
} from '../../../src/core/placement/types.ts'
import { afterPlan, checkPlan } from '../../../src/core/placement/verify.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import { Scheduler } from '../../../src/core/placement/scheduler.ts'
import { fc } from '../../support/fast-check.ts'
import { gib, id, machine, unit } from './fixture.ts'

const names = [1, 2, 3, 4].flatMap((n) => [
  `web@${n}.service`,
  `db@${n}.service`,
  `job${n}.service`,
])
const patterns = ['web@*', 'db@*', 'web@1*', 'job1.service', 'job*', 'db@2.service']
const machinesMax = 6
const volumeNames = ['data', 'logs']

const upToTwo = <T>(items: readonly T[]): fc.Arbitrary<T[]> =>
  fc.oneof(
    { weight: 4, arbitrary: fc.constant<T[]>([]) },
    { weight: 1, arbitrary: fc.subarray([...items], { minLength: 1, maxLength: 2 }) },
  )
const rarely = <T>(value: fc.Arbitrary<T>, otherwise: T): fc.Arbitrary<T> =>
  fc.oneof({ weight: 5, arbitrary: fc.constant(otherwise) }, { weight: 1, arbitrary: value })

export const machineArbitrary: fc.Arbitrary<SchedulerMachine> = fc
  .record({
    n: fc.integer({ min: 1, max: machinesMax }),
    zone: fc.constantFrom('a', 'b', 'c'),
    disk: fc.constantFrom({ disk: 'ssd' }, {}),
    status: rarely(fc.constant<'ready' | 'lost'>('lost'), 'ready'),
    drain: rarely(fc.constantFrom<SchedulerMachine['drain']>('replacing', 'now'), 'none'),
    memoryGib: fc.integer({ min: 1, max: 4 }),
    engineDown: rarely(fc.constant(true), false),
    readonlyFilesystem: rarely(fc.constant(true), false),
    hasPressure: rarely(fc.constant(true), false),
  })
  .map(
    ({ n, zone, disk, status, drain, memoryGib, engineDown, readonlyFilesystem, hasPressure }) => ({
      ...machine(n, { zone, ...disk }, status, drain),
      ...(engineDown && { engineDown }),
      ...(readonlyFilesystem && { readonlyFilesystem }),
      ...(hasPressure && { lastResortConditions: ['DiskPressure' as const] }),
      capacity: { memoryBytes: memoryGib * gib, nanoCpus: 2e9 },
    }),
  )

export const unitArbitrary: fc.Arbitrary<SchedulerUnit> = fc
  .record({
    name: fc.constantFrom(...names),
    wanted: rarely(fc.constant(false), true),
    machineId: rarely<string | undefined>(
      fc.oneof(fc.integer({ min: 1, max: 3 }).map(id), fc.constant('00000000')),
      undefined,
    ),
    global: rarely(fc.constant(true), false),
    machineOf: upToTwo(names),
    conflicts: upToTwo(patterns),
    replaces: upToTwo(patterns),
    metadata: fc.oneof(
      { weight: 4, arbitrary: fc.constant({}) },
      { weight: 1, arbitrary: fc.constantFrom({ disk: ['ssd'] }, { zone: ['a', 'b'] }) },
    ),
    excludedMachineIds: fc.oneof(
      { weight: 9, arbitrary: fc.constant([]) },
      { weight: 1, arbitrary: fc.constant([id(1)]) },
    ),
    excludedMetadata: fc.oneof(
      { weight: 9, arbitrary: fc.constant([]) },
      { weight: 1, arbitrary: fc.constant([{ key: 'zone', value: 'a' }]) },
    ),
    spread: upToTwo(['zone', 'disk', '@machine']),
    prefer: upToTwo([
      { key: 'zone', value: 'a', weight: 50 },
      { key: 'disk', value: 'ssd', weight: -20 },
    ]),
    strategy: rarely<'spread' | 'pack'>(fc.constant('pack'), 'spread'),
    priority: fc.constantFrom(30, 50, 50, 70),
    fencing: rarely<'keep' | 'stop'>(fc.constant('stop'), 'keep'),
    minAvailable: fc.constantFrom(0, 0, 0, 1, 2),
    volumes: upToTwo(volumeNames),
    memoryGib: fc.constantFrom(0, 0, 1, 2),
    ports: upToTwo([
      { port: '80/tcp', ip: '' },
      { port: '81/tcp', ip: '10.0.0.1' },
    ]),
    crashes: rarely<SchedulerUnit['crashes']>(
      fc.record({
        hold: fc.constantFrom('none', 'pause', 'startLimitHit'),
        failedOn: fc.integer({ min: 1, max: 3 }).map((n) => new Map([[id(n), n]])),
      }),
      undefined,
    ),
    endedOnMachine: rarely(fc.integer({ min: 1, max: machinesMax }), undefined),
    isJobInstance: rarely(fc.constant(true), false),
    excludedByJob: rarely(fc.integer({ min: 1, max: machinesMax }), undefined),
  })
  .map(
    ({
      name,
      wanted,
      memoryGib,
      ports,
      volumes,
      crashes,
      endedOnMachine,
      isJobInstance,
      excludedByJob,
      ...rules
    }) => ({
      ...unit(name, rules, wanted, { memoryBytes: memoryGib * gib, ports, volumes }),
      ...(crashes !== undefined && { crashes }),
      ...(isJobInstance && { isJobInstance }),
      ...(excludedByJob !== undefined && { excludedByJob: [id(excludedByJob)] }),
      ...(endedOnMachine !== undefined && !rules.global && { endedOnMachine: id(endedOnMachine) }),
    }),
  )

const placementArbitrary: fc.Arbitrary<SchedulerPlacement> = fc
  .record({
    name: fc.constantFrom(...names),
    n: fc.integer({ min: 1, max: machinesMax }),
    isMoving: rarely(fc.constant(true), false),
    fence: rarely<SchedulerPlacement['fence']>(
      fc.record({ isLeaving: fc.boolean(), hasStopped: fc.boolean() }),
      undefined,
    ),
  })
  .map(({ name, n, isMoving, fence }) => ({
    unit: name as UnitName,
    machine: id(n),
    ...(isMoving && { isMoving }),
    ...(fence !== undefined && { fence }),
  }))

type Step =
  | { readonly kind: 'machine'; readonly machine: SchedulerMachine }
  | { readonly kind: 'machineGone'; readonly machine: MachineId }
  | { readonly kind: 'unit'; readonly unit: SchedulerUnit }
  | { readonly kind: 'unitGone'; readonly unit: UnitName }
  /** Another writer writes the placement, or deletes it. */
  | { readonly kind: 'placement' | 'placementGone'; readonly placement: SchedulerPlacement }
  | {
      readonly kind: 'running' | 'notRunning' | 'containerGone'
      readonly placement: SchedulerPlacement
    }
  | { readonly kind: 'volume' | 'volumeGone'; readonly volume: SchedulerVolume }
  /**
   * The scheduler makes a plan, and the store commits a prefix of its decisions. `committedPart` is the fraction that
   * is committed, from 0 to 1.
   */
  | ({ readonly kind: 'plan'; readonly committedPart: number } & PlanLimits)

/** The maximum number of moves and of decisions in one plan. Undefined means no limit. */
interface PlanLimits {
  readonly movesMax?: number | undefined
  readonly decisionsMax?: number | undefined
}

const onePlacement = fc.tuple(placementArbitrary)
/** Generates histories. `units` generates the units that operators submit. */
export const histories = (units = unitArbitrary): fc.Arbitrary<Step[]> =>
  fc.array(
    fc.oneof(
      {
        weight: 3,
        arbitrary: machineArbitrary.map((each) => ({ kind: 'machine' as const, machine: each })),
      },
      {
        weight: 1,
        arbitrary: fc
          .integer({ min: 1, max: machinesMax })
          .map((n) => ({ kind: 'machineGone' as const, machine: id(n) })),
      },
      { weight: 6, arbitrary: units.map((each) => ({ kind: 'unit' as const, unit: each })) },
      {
        weight: 1,
        arbitrary: fc
          .constantFrom(...names)
          .map((name) => ({ kind: 'unitGone' as const, unit: name as UnitName })),
      },
      {
        weight: 3,
        arbitrary: fc
          .tuple(
            fc.constantFrom(
              'placement' as const,
              'placementGone' as const,
              'running' as const,
              'notRunning' as const,
              'containerGone' as const,
            ),
            onePlacement,
          )
          .map(([kind, [each]]) => ({ kind, placement: each })),
      },
      {
        weight: 1,
        arbitrary: fc
          .tuple(
            fc.constantFrom('volume' as const, 'volumeGone' as const),
            fc.constantFrom(...volumeNames),
            fc.integer({ min: 1, max: machinesMax }).map(id),
          )
          .map(([kind, name, at]) => ({ kind, volume: { name, machine: at } })),
      },
      {
        weight: 4,
        arbitrary: fc.record({
          kind: fc.constant('plan' as const),
          committedPart: fc.constantFrom(0, 0.5, 1, 1, 1),
          movesMax: rarely<number | undefined>(fc.integer({ min: 0, max: 2 }), undefined),
          decisionsMax: rarely<number | undefined>(fc.integer({ min: 1, max: 3 }), undefined),
        }),
      },
    ),
    { minLength: 12, maxLength: 60, size: 'max' },
  )

/** The cluster as it is in the store. */
class Cluster {
  readonly machines = new Map<MachineId, SchedulerMachine>()
  readonly units = new Map<UnitName, SchedulerUnit>()
  readonly placements = new Map<string, SchedulerPlacement>()
  readonly runStates = new Map<string, boolean>()
  /** Keyed by `machine/name`. */
  readonly volumes = new Map<string, SchedulerVolume>()
  leaving: readonly SchedulerLeavingUnit[] = []

  snapshot({ movesMax, decisionsMax }: PlanLimits): Snapshot {
    return {
      machines: [...this.machines.values()],
      units: [...this.units.values()],
      placements: [...this.placements].map(([key, each]) => {
        const isRunning = this.runStates.get(key)
        return isRunning === undefined ? each : { ...each, isRunning }
      }),
      volumes: [...this.volumes.values()],
      leaving: this.leaving,
      ...(movesMax !== undefined && { movesMax }),
      ...(decisionsMax !== undefined && { decisionsMax }),
    }
  }
}

const keyOf = ({ unit: name, machine: at }: Pick<SchedulerPlacement, 'unit' | 'machine'>): string =>
  `${at}/${name}`

/** An incomplete plan does not list every unplaceable unit. */
const toComparable = ({ decisions, unplaced, isComplete }: Plan) => ({
  decisions,
  unplaced: isComplete && [...unplaced].toSorted(([a], [b]) => (a < b ? -1 : 1)),
})

const volumeKey = (volume: SchedulerVolume): string => `${volume.machine}/${volume.name}`

/**
 * Gives a scheduler the same changes as the store, and compares each of its plans with the plan of a new
 * scheduler.
 */
class Comparison {
  readonly #cluster = new Cluster()
  readonly #scheduler = new Scheduler()
  /**
   * The scheduler assumes that these decisions took effect, but some might not have been committed.
   */
  #assumedDecisions: readonly Decision[] = []
  plans = 0
  decisions = 0

  apply(step: Step): void {
    const { machines, units, placements, runStates, volumes } = this.#cluster
    switch (step.kind) {
      case 'machine':
        machines.set(step.machine.id, step.machine)
        return this.#scheduler.update({ machines: [step.machine] })
      case 'machineGone':
        machines.delete(step.machine)
        return this.#scheduler.update({ machinesGone: [step.machine] })
      case 'unit':
        units.set(step.unit.name, step.unit)
        return this.#scheduler.update({ units: [step.unit] })
      case 'unitGone':
        units.delete(step.unit)
        return this.#scheduler.update({ unitsGone: [step.unit] })
      case 'placement':
        this.#correctAssumedDecisions()
        placements.set(keyOf(step.placement), step.placement)
        return this.#scheduler.update({ placements: [step.placement] })
      case 'placementGone':
        this.#correctAssumedDecisions()
        placements.delete(keyOf(step.placement))
        return this.#scheduler.update({ placementsGone: [step.placement] })
      case 'running':
      case 'notRunning':
        runStates.set(keyOf(step.placement), step.kind === 'running')
        return undefined
      case 'volume':
        volumes.set(volumeKey(step.volume), step.volume)
        return this.#scheduler.update({ volumes: [step.volume] })
      case 'volumeGone':
        volumes.delete(volumeKey(step.volume))
        return this.#scheduler.update({ volumesGone: [step.volume] })
      case 'containerGone':
        this.#correctAssumedDecisions()
        this.#cluster.leaving = this.#cluster.leaving.filter(
          (each) => keyOf(each) !== keyOf(step.placement),
        )
        return this.#scheduler.update({ leavingGone: [step.placement] })
      case 'plan':
        return this.#plan(step)
    }
  }

  #plan({ committedPart, movesMax, decisionsMax }: Extract<Step, { kind: 'plan' }>): void {
    this.#correctAssumedDecisions()
    const cluster = this.#cluster
    const snapshot = cluster.snapshot({ movesMax, decisionsMax })
    const result = this.#scheduler.plan({ runStates: cluster.runStates, movesMax, decisionsMax })
    deepStrictEqual(toComparable(result), toComparable(plan(snapshot)))
    deepStrictEqual(checkPlan(snapshot, result.decisions), [])
    this.plans += 1
    this.decisions += result.decisions.length
    this.#assumedDecisions = [...result.decisions]
    const committed = result.decisions.slice(0, Math.ceil(result.decisions.length * committedPart))
    const after = afterPlan(snapshot, committed)
    cluster.placements.clear()
    for (const placement of after.placements) {
      const usesFencing = cluster.units.get(placement.unit)?.rules.fencing === 'stop'
      const fence = usesFencing ? { isLeaving: false, hasStopped: false } : undefined
      cluster.placements.set(keyOf(placement), { ...(fence && { fence }), ...placement })
    }
    cluster.leaving = after.leaving ?? []
    // This update also adds the fences of placements that the plan did not change.
    this.#scheduler.update({ placements: cluster.placements.values() })
  }

  #correctAssumedDecisions(): void {
    for (const decision of this.#assumedDecisions) {
      const machines = [decision.machine, ...(decision.kind === 'move' ? [decision.from] : [])]
      for (const at of machines) {
        const affected = { unit: decision.unit, machine: at }
        const placed = this.#cluster.placements.get(keyOf(affected))
        this.#scheduler.update(
          placed === undefined ? { placementsGone: [affected] } : { placements: [placed] },
        )
        const leaving = this.#cluster.leaving.filter((each) => keyOf(each) === keyOf(affected))
        this.#scheduler.update(leaving.length === 0 ? { leavingGone: [affected] } : { leaving })
      }
    }
    this.#assumedDecisions = []
  }
}

/**
 * Applies a random history. Each plan of the long-running scheduler must equal the plan of a fresh scheduler, and
 * must satisfy the rules. Returns the numbers of plans and decisions.
 */
export function compareSchedulers(
  history: readonly Step[],
): Pick<Comparison, 'plans' | 'decisions'> {
  const comparison = new Comparison()
  for (const step of history) comparison.apply(step)
  comparison.apply({ kind: 'plan', committedPart: 1 })
  comparison.apply({ kind: 'plan', committedPart: 1 })
  return comparison
}
