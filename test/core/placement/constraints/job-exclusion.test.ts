import t from 'tap'
import { id, machine, applyPlan, unit, placementReasons } from '../fixture.ts'

t.test('a new instance avoids the machines that its job excludes', async (t) => {
  const units = [1, 2, 3, 4].map((row) => ({ ...unit(`a@${row}.service`), excludedByJob: [id(1)] }))
  units[3] = { ...units[3]!, rules: { ...units[3]!.rules, machineId: id(1) } }
  const placements = [{ unit: units[0]!.name, machine: id(1) }]
  const snapshot = { machines: [machine(1), machine(2)], units, placements }
  t.same(
    applyPlan(snapshot).where,
    { 'a@1.service': [1], 'a@2.service': [2], 'a@3.service': [2], 'a@4.service': [1] },
    'a placed instance stays, and MachineID= wins',
  )
  t.match(placementReasons(snapshot, units[1]!)[1]?.text, /the job excludes this machine/)
})
