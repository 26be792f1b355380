/** The indexes only make the scheduler faster: their results are those of a plain scan of all machines. */
import { deepStrictEqual, strictEqual } from 'node:assert/strict'
import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { unitName } from '../../../src/base/ids.ts'
import type { PlacementRules } from '../../../src/base/units/placement-rules.ts'
import { Availability } from '../../../src/core/placement/availability.ts'
import { lacksCapacity } from '../../../src/core/placement/constraints/capacity.ts'
import { obstacleOf } from '../../../src/core/placement/constraints/list.ts'
import { ObstacleCache } from '../../../src/core/placement/index/obstacle-cache.ts'
import { planFrom, type PlanningState } from '../../../src/core/placement/plan.ts'
import { preemptionFor } from '../../../src/core/placement/preemption.ts'
import { rankingFor } from '../../../src/core/placement/ranking.ts'
import { SchedulerState } from '../../../src/core/placement/scheduler-state.ts'
import type { MachineState } from '../../../src/core/placement/scheduler-view.ts'
import { bestMachineFor, requestedMachines } from '../../../src/core/placement/search.ts'
import type { SchedulerUnit } from '../../../src/core/placement/types.ts'
import { fc } from '../../support/fast-check.ts'
import { gib, id, unit as makeUnit } from './fixture.ts'
import { machineArbitrary, unitArbitrary } from './histories.ts'

/** This count exceeds two `BitSet` words, and the number of machines that a `MachineOf=` search tries one by one. */
const machinesMax = 100
const machineNumbers = fc.integer({ min: 1, max: machinesMax })

const quirks = [{}, {}, {}, {}, {}, { architecture: 'arm64' }, { power: 'switchingOff' }] as const
const machines = fc
  .tuple(machineArbitrary, fc.boolean(), fc.constantFrom(...quirks))
  .map(([machine, hasSystemd, quirk]) => ({
    ...machine,
    ...(hasSystemd && { hasSystemd }),
    ...quirk,
  }))

/** Without these rules, most machines may run a unit, so the ranking decides. */
const unrestricted = { machineId: undefined, machineOf: [], conflicts: [], replaces: [] }
/** Every cluster has this global unit. It serves as a `MachineOf=` target that is on many machines. */
const everywhere = makeUnit('everywhere.service', { global: true })

/** Adds the rules that `unitArbitrary` lacks, and generates ranking rules more often. */
const units: fc.Arbitrary<SchedulerUnit> = fc
  .record({
    unit: unitArbitrary,
    rules: fc.constantFrom<Partial<PlacementRules>>(
      {},
      {},
      unrestricted,
      unrestricted,
      unrestricted,
      unrestricted,
      { ...unrestricted, needsSystemd: true },
      { ...unrestricted, architectures: ['arm64'] },
      { ...unrestricted, machineOf: [everywhere.name] },
    ),
    group: fc.constantFrom(undefined, undefined, undefined, undefined, 'shop'),
    maxPerMachine: fc.constantFrom(undefined, undefined, 1, 2),
    nanoCpus: fc.constantFrom(0, 0, 5e8, 2e9),
    ranking: fc.record(
      {
        strategy: fc.constant('pack' as const),
        spread: fc.shuffledSubarray(['zone', 'disk', '@machine']),
        prefer: fc.subarray([
          { key: 'zone', value: 'b', weight: 30 },
          { key: 'disk', value: 'ssd', weight: -30 },
        ]),
      },
      { requiredKeys: [] },
    ),
    failures: fc.option(fc.array(fc.nat(2), { minLength: 6, maxLength: 6 }), { freq: 2 }),
  })
  .map(({ unit, rules, group, maxPerMachine, nanoCpus, ranking, failures }) => ({
    ...unit,
    rules: {
      ...unit.rules,
      ...rules,
      ...ranking,
      maxPerMachine,
      // These rules cannot be combined with `Group=`.
      ...(group !== undefined && { group, global: false, machineOf: [], replaces: [] }),
    },
    needs: { ...unit.needs, nanoCpus },
    ...(failures && {
      crashes: {
        hold: unit.crashes?.hold ?? 'none',
        failedOn: new Map(failures.map((count, at) => [id(at + 1), count])),
      },
    }),
  }))

/** One round of changes. Machine numbers wrap around at the size of the cluster. */
const rounds = fc.record({
  units: fc.array(units, { maxLength: 3 }),
  /** The number of extra copies of each unit that is a template instance. */
  copies: fc.constantFrom(0, 0, 3, 12),
  /** These instances have no rules. They are put on some machines to load the machines and zones unevenly. */
  load: fc.array(fc.tuple(machineNumbers, fc.constantFrom('web', 'db'), fc.nat(2)), {
    maxLength: 12,
    size: 'max',
  }),
  machines: fc.array(fc.tuple(machineNumbers, fc.option(machines)), { maxLength: 2 }),
  volumes: fc.array(fc.tuple(machineNumbers, fc.constantFrom('data', 'logs')), { maxLength: 1 }),
})

const clusters = fc.record({
  size: fc.constantFrom(2, 3, 6, 40, machinesMax),
  /** The machines repeat these models, so that many machines tie on some ranking criteria. */
  models: fc.array(machines, { minLength: 3, maxLength: 7 }),
  rounds: fc.array(rounds, { minLength: 2, maxLength: 5 }),
})

type ValueOf<A> = A extends fc.Arbitrary<infer T> ? T : never

/** Returns the names of the submitted units, without their copies. */
function applyRound(cluster: SchedulerState, size: number, round: ValueOf<typeof rounds>) {
  const idOf = (n: number) => id((n % size) + 1)
  for (const [n, machine] of round.machines) {
    if (machine === null) cluster.removeMachine(idOf(n))
    else cluster.setMachine({ ...machine, id: idOf(n) })
  }
  for (const [n, name] of round.volumes) cluster.volumes.addRecord({ name, machine: idOf(n) })
  for (const [n, template, share] of round.load) {
    const needs = { memoryBytes: (share * gib) / 2 }
    const unit = makeUnit(`${template}@load-${n}.service`, { priority: 30 }, true, needs)
    cluster.setUnit(unit)
    cluster.setPlacement({ unit: unit.name, machine: idOf(n) })
  }
  return round.units.flatMap((unit) => {
    for (let copy = 1; copy <= round.copies; copy += 1) {
      cluster.setUnit({ ...unit, name: unitName(unit.name.replace('@', `@${copy}-`)) })
    }
    // A unit with the same rules but other needs must not get the cached results of this one.
    const needs = { ...unit.needs, memoryBytes: 4 * gib }
    const larger = { ...unit, name: unitName(unit.name.replace('.', '-large.')), needs }
    for (const each of [unit, larger]) cluster.setUnit(each)
    return [unit.name, larger.name]
  })
}

/** Compares each index answer for `unit` with a scan. Returns whether the unit fits, is refused or lacks capacity. */
function compareWithScan(unit: SchedulerUnit, { cluster, obstacleCache }: PlanningState) {
  const ready = [...cluster.machines.values()].filter(({ machine }) => machine.status === 'ready')
  const obstacleOn = (state: MachineState) =>
    state.units.has(unit.name) ? 'draining' : obstacleOf(unit, state, cluster)?.kind
  const accepts = (state: MachineState) => obstacleOn(state) === undefined
  const ranked = ready.filter(accepts).toSorted(rankingFor(unit, cluster))
  // Refusing the best machines also checks the order of those that follow.
  for (const skipped of new Set([0, 1, ranked.length >> 1, Math.max(0, ranked.length - 2)])) {
    const refused = new Set(ranked.slice(0, skipped))
    const found = bestMachineFor(unit, cluster, (state) => !refused.has(state) && accepts(state))
    strictEqual(found?.machine.id, ranked[skipped]?.machine.id, `choice ${skipped} of ${unit.name}`)
  }
  if (ranked.length > 0) {
    strictEqual(runWithoutYielding(obstacleCache.isKnownToFitNowhere(unit)), false)
    return 'fits'
  }
  const scanned: Record<string, number> = {}
  for (const kind of ready.flatMap((state) => obstacleOn(state) ?? [])) {
    scanned[kind] = (scanned[kind] ?? 0) + 1
  }
  const counts = runWithoutYielding(obstacleCache.countsFor(unit))
  // The counts may differ if the unit requests specific machines: the others are counted without a full check.
  if (requestedMachines(unit, cluster) === undefined) deepStrictEqual(counts, scanned)
  strictEqual(lacksCapacity(counts), lacksCapacity(scanned))
  if (!lacksCapacity(counts)) return 'refused'
  const availability = new Availability(cluster, new Map())
  const [cached, expected] = [
    runWithoutYielding(obstacleCache.preemption(unit, availability)),
    runWithoutYielding(preemptionFor(unit, cluster, availability, ready)),
  ].map((each) => (typeof each === 'object' ? [each.state.machine.id, each.victims] : each))
  deepStrictEqual(cached, expected)
  return 'lacksCapacity'
}

t.test('the indexes give the same answers as a scan of all machines', async (t) => {
  const cases = { fits: 0, refused: 0, lacksCapacity: 0 }
  await fc.assert(
    fc.property(clusters, ({ size, models, rounds: changes }) => {
      const cluster = new SchedulerState()
      const state = { cluster, obstacleCache: new ObstacleCache(cluster), unplaced: new Map() }
      for (let n = size; n > 0; n -= 1) {
        cluster.setMachine({ ...models[n % models.length]!, id: id(n) })
      }
      cluster.setUnit(everywhere)
      const names = new Set<SchedulerUnit['name']>()
      const compareAll = (): void => {
        for (const unit of names.values().map((name) => cluster.unit(name)!)) {
          if (unit.wanted && !unit.rules.global) cases[compareWithScan(unit, state)] += 1
        }
      }
      for (const round of changes) {
        for (const name of applyRound(cluster, size, round)) names.add(name)
        compareAll()
        runWithoutYielding(planFrom(state, { runStates: new Map(), movesMax: undefined }))
        compareAll()
      }
    }),
    { numRuns: 80 },
  )
  for (const [name, count] of Object.entries(cases)) t.ok(count > 40, `${name}: ${count}`)
})
