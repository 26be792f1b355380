/**
 * A plan for a large cluster is made in parts, so that the leader can do other work between them. The work of
 * a part is measured by how often the scheduler reads the rules of units.
 */
import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import type { PlacementRules } from '../../../src/base/units/placement-rules.ts'
import { plan, planYielding } from '../../../src/core/placement/plan.ts'
import type { SchedulerUnit, Snapshot } from '../../../src/core/placement/types.ts'
import { gib, id, machine, unit } from './fixture.ts'

const machineCount = 400
/**
 * This must exceed the number of placement rules, because each rule reads a unit once per machine. Otherwise, checking
 * one unit on every machine would take more than `readsMax` reads in one part.
 */
const unitsPerMachine = 12
/**
 * A part must make fewer reads than this. A pass over all units makes at least this many, so no part can contain a
 * whole pass.
 */
const readsMax = machineCount * unitsPerMachine

let reads = 0

function countReads(original: SchedulerUnit): SchedulerUnit {
  const { rules, ...rest } = original
  return {
    ...rest,
    get rules(): PlacementRules {
      reads += 1
      return rules
    },
  }
}

const machines = Array.from({ length: machineCount }, (_, n) => machine(n))
const unitsOf = (rules: Partial<PlacementRules> = {}, wanted = true): SchedulerUnit[] =>
  Array.from({ length: machineCount * unitsPerMachine }, (_, n) =>
    unit(`u${n}.service`, rules, wanted),
  )
const placed = unitsOf().map(({ name }, n) => ({ unit: name, machine: id(n % machineCount) }))
const replacing = unit('new.service', { replaces: ['old.service'] })
const large = unit('large.service', { priority: 90 }, true, { memoryBytes: 1000 * gib })
const withSmallNeeds = (units: SchedulerUnit[]): SchedulerUnit[] =>
  units.map((each) => ({ ...each, needs: { ...each.needs, memoryBytes: gib / 100 } }))

const cases: Record<string, Snapshot> = {
  'all units are new': { machines, units: unitsOf(), placements: [] },
  'a new leader finds all units already placed': {
    machines,
    units: [...unitsOf({ conflicts: ['other.service'] }), replacing],
    placements: placed,
  },
  'all units are stopped': { machines, units: unitsOf({}, false), placements: placed },
  'all machines drain': {
    machines: machines.map((each) => ({ ...each, drain: 'now' as const })),
    units: unitsOf(),
    placements: placed,
  },
  'a global unit is new': {
    machines,
    units: [...unitsOf(), unit('everywhere.service', { global: true, conflicts: ['x.service'] })],
    placements: placed,
  },
  'no preemption frees enough memory for a unit': {
    machines,
    units: [...withSmallNeeds(unitsOf()), large],
    placements: placed,
  },
}

for (const [what, snapshot] of Object.entries(cases)) {
  t.test(`the parts of a plan are short when ${what}`, (t) => {
    const parts = planYielding({ ...snapshot, units: snapshot.units.map(countReads) })
    let readsOfLongestPart = 0
    let totalReads = 0
    let part
    do {
      reads = 0
      part = parts.next()
      readsOfLongestPart = Math.max(readsOfLongestPart, reads)
      totalReads += reads
    } while (part.done !== true)
    t.ok(totalReads > 5 * readsMax, `${totalReads} reads in all parts`)
    t.ok(readsOfLongestPart < readsMax, `${readsOfLongestPart} reads in the longest part`)
    t.ok(
      isDeepStrictEqual(part.value.decisions, plan(snapshot).decisions),
      'the plans are the same',
    )
    t.end()
  })
}
