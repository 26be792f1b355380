/**
 * Tests how `jangada why` explains an *obstacle*: a reason why a machine cannot take a unit. Some obstacles are
 * temporary. For the others, the explanation suggests a remedy.
 */
import t from 'tap'
import { gib, machine, unit, placementReasons } from './fixture.ts'

const nameOf = (): string => 'n0'

t.test('a remedy is suggested when a machine refuses a unit', async (t) => {
  const remedyOf = (rules: Parameters<typeof unit>[1], changes = {}): string | undefined => {
    const target = unit('a.service', rules)
    const machines = [{ ...machine(0), ...changes }]
    return placementReasons({ machines, units: [target], placements: [] }, target, nameOf)[0]
      ?.remedy
  }
  t.equal(remedyOf({}, { drain: 'replacing' }), 'jangada machine undrain n0')
  t.equal(remedyOf({}, { status: 'lost' }), 'start n0 again')
  t.equal(remedyOf({ metadata: { disk: ['ssd'] } }), 'jangada machine label n0 disk=ssd')
  t.match(
    remedyOf({ metadata: { 'restricted.zone': ['a'] } }),
    /^jangada machine label [0-9a-f]{32} /,
  )
  t.match(
    remedyOf({ metadata: { disk: ['$(reboot)'] } }),
    /^add a machine/,
    'a unit file cannot inject shell code into a suggested command',
  )
  t.equal(remedyOf({ machineOf: ['none.service'] }), 'jangada start none.service')
})

t.test(
  'an unplaced MachineOf target is a temporary obstacle only if a machine can run it',
  async (t) => {
    const isTemporary = (memoryBytes: number): boolean => {
      const dependent = unit('a.service', { machineOf: ['peer.service'] })
      const peer = unit('peer.service', {}, true, { memoryBytes })
      const snapshot = { machines: [machine(0)], units: [dependent, peer], placements: [] }
      return placementReasons(snapshot, dependent)[0]?.isTemporary === true
    }
    t.ok(isTemporary(gib))
    t.notOk(isTemporary(1000 * gib))
  },
)

t.test('a unit waits for a container that is being stopped', async (t) => {
  const target = unit('a.service', {}, true, { memoryBytes: machine(0).capacity.memoryBytes })
  const other = unit('b.service', {}, true, { memoryBytes: gib })
  const snapshot = { machines: [machine(0)], units: [target, other], placements: [] }
  const leaving = [{ unit: other.name, machine: machine(0).id, needs: other.needs }]
  t.match(placementReasons({ ...snapshot, leaving }, target)[0], { isTemporary: true })
  const [reason] = placementReasons(
    { ...snapshot, placements: [{ unit: other.name, machine: machine(0).id }] },
    target,
  )
  t.match(reason?.remedy, /unload other units, or decrease Memory=/)
})
