import t from 'tap'
import { applyPlan, machine, unit, placementReasons } from '../fixture.ts'

t.test(
  'a unit that runs outside a container (a host unit) is placed only on machines with systemd',
  async (t) => {
    const units = ['a.timer', 'b.timer'].map((name) => unit(name, { needsSystemd: true }))
    const machines = [machine(1), { ...machine(2), hasSystemd: true as const }]
    const snapshot = { machines, units, placements: [] }
    t.same(applyPlan(snapshot).where, { 'a.timer': [2], 'b.timer': [2] })
    const withoutSystemd = { ...snapshot, machines: [machine(1)] }
    t.match(placementReasons(withoutSystemd, units[0]!)[0]?.text, 'a host unit needs systemd')
  },
)
