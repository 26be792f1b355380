import t from 'tap'
import { noNeeds } from '../../../../src/base/units/resources.ts'
import { applyPlan, id, machine, placementReasons, unit } from '../fixture.ts'

const tun = '/dev/net/tun'
const machineWith = (n: number, ...devices: string[]) => ({ ...machine(n), devices })
const tunnel = (rules = {}) => unit('tunnel.service', rules, true, { devices: [tun] })
const machines = [machineWith(1, '/dev/fuse'), machineWith(2), machineWith(3, '/dev/fuse', tun)]

t.test('a machine gets a unit only if it has every device that the unit needs', async (t) => {
  const units = [
    tunnel(),
    unit('both.service', {}, true, { devices: ['/dev/fuse', tun] }),
    unit('global.service', { global: true }, true, { devices: ['/dev/fuse'] }),
  ]
  t.same(applyPlan({ machines, units, placements: [] }).where, {
    'tunnel.service': [3],
    'both.service': [3],
    'global.service': [1, 3],
  })
})

t.test('a group goes to the machine with the device, or all its units wait', async (t) => {
  const site = unit('site.service', { group: 'shop' }, true, { volumes: ['share'] })
  const snapshot = { machines, units: [site, tunnel({ group: 'shop' })], placements: [] }
  t.same(applyPlan(snapshot).where, { 'site.service': [3], 'tunnel.service': [3] })
  const without = { ...snapshot, machines: machines.slice(0, 2) }
  t.same(Object.values(applyPlan(without).where).flat(), [])
  t.same(
    without.units.map((each) => placementReasons(without, each)[0]?.text),
    [
      'tunnel.service of its group may not run there: the machine has no device /dev/net/tun',
      'the machine has no device /dev/net/tun',
    ],
  )
})

t.test('a placed unit whose device is missing stays until the unit file changes', async (t) => {
  const placement = { unit: tunnel().name, machine: id(1) }
  const snapshot = { machines, units: [tunnel()], placements: [placement] }
  t.same(applyPlan(snapshot).where, { 'tunnel.service': [1] })
  const changed = [{ ...placement, previousNeeds: noNeeds }]
  t.same(applyPlan({ ...snapshot, placements: changed }).where, { 'tunnel.service': [3] })
})

t.test('a machine that does not report its devices is not refused', async (t) => {
  const snapshot = { machines: [machine(1), machineWith(2)], units: [tunnel()], placements: [] }
  t.same(applyPlan(snapshot).where, { 'tunnel.service': [1] })
  const placements = [{ unit: tunnel().name, machine: id(1), previousNeeds: noNeeds }]
  t.same(
    applyPlan({ ...snapshot, machines: [machine(1), machineWith(2, tun)], placements }).where,
    {
      'tunnel.service': [1],
    },
  )
})
