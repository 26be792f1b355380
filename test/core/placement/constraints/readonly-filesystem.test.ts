import t from 'tap'
import { id, machine, applyPlan, unit, placementReasons } from '../fixture.ts'

t.test('no unit is placed where the engine’s disk rejects writes', async (t) => {
  const readOnly = { ...machine(1), readonlyFilesystem: true as const }
  const units = [unit('a.service'), unit('b.service')]
  const placements = [{ unit: units[0]!.name, machine: id(1) }]
  const snapshot = { machines: [readOnly, machine(2)], units, placements }
  t.same(applyPlan(snapshot).where, { 'a.service': [1], 'b.service': [2] }, 'a running unit stays')
  t.match(placementReasons(snapshot, units[1]!)[1]?.text, /disk .* is read-only/)
})
