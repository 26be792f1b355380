import t from 'tap'
import { plan } from '../../../../src/core/placement/plan.ts'
import { id, machine, unit } from '../fixture.ts'

t.test(
  'units of lost machines move in order of priority, up to the limit of moves per plan',
  async (t) => {
    const units = [10, 90, 50, 70].map((priority) => unit(`p${priority}.service`, { priority }))
    const placements = units.map(({ name }) => ({ unit: name, machine: id(1) }))
    const snapshot = { machines: [machine(1, {}, 'lost'), machine(2)], units, placements }
    const moved = (movesMax?: number): string[] =>
      plan(movesMax === undefined ? snapshot : { ...snapshot, movesMax }).decisions.map(
        (decision) => decision.unit,
      )
    t.same(moved(), ['p90.service', 'p70.service', 'p50.service', 'p10.service'])
    t.same(moved(2), ['p90.service', 'p70.service'])
    t.same(moved(0), [])
    t.same(Object.fromEntries(plan({ ...snapshot, movesMax: 3 }).unplaced), {
      'p10.service': { rateLimited: 1 },
    })
    const fresh = unit('new.service')
    const { decisions } = plan({ ...snapshot, units: [...units, fresh], movesMax: 0 })
    t.match(decisions, [{ kind: 'place', unit: 'new.service' }], 'a new unit is not delayed')
  },
)
