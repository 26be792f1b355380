import t from 'tap'
import { withoutFaults } from '../../../src/core/placement/explain.ts'
import type { SchedulerMachine, SchedulerUnit } from '../../../src/core/placement/types.ts'
import { findBootObstacle, mustMoveBeforeReboot } from '../../../src/core/upgrade/image-machines.ts'
import { fakeSystemImage } from '../../sim/system-images.ts'
import { id, machine as machineWith, unit, placementReasons } from '../placement/fixture.ts'

t.test('a machine reboots only when it can boot the new image', async (t) => {
  const { manifest } = fakeSystemImage({
    vmlinuz: Uint8Array.of(1),
    'root.squashfs': Uint8Array.of(2),
  })
  const digests = manifest.files.map(({ sha256 }) => sha256)
  const node = {
    id: 'n1',
    name: 'n1',
    status: 'ready' as const,
    roleCeiling: 'voter' as const,
    bootAddresses: ['10.0.0.1'],
  }
  const machine = { id: 'n2', startsFromDisk: false }
  const withFiles = (files: string[]) => [{ v: 1, machine: 'n1', files } as const]
  t.equal(findBootObstacle(machine, manifest, [node], withFiles(digests)), undefined)
  t.match(
    findBootObstacle(machine, manifest, [node], withFiles(digests.slice(1))),
    /n1 does not have the image/,
  )
  const worker = { ...node, roleCeiling: 'worker' as const }
  t.match(findBootObstacle(machine, manifest, [worker], []), /no other machine serves network boot/)
  t.equal(findBootObstacle({ id: 'n1', startsFromDisk: true }, manifest, [node], []), undefined)
})

t.test(
  'a reboot waits for a unit if other machines lack capacity, but not if the unit may run nowhere else',
  async (t) => {
    const refused = (kind: string) => ({ verdict: 'refused', obstacle: { kind } }) as const
    t.notOk(mustMoveBeforeReboot([refused('volume'), refused('conflict')]))
    t.ok(mustMoveBeforeReboot([refused('conflict'), refused('memoryBytes')]))
    t.ok(
      mustMoveBeforeReboot([{ verdict: 'placed', obstacle: undefined }]),
      'the replacement does not run yet',
    )
  },
)

t.test('a reboot waits while a fault blocks a move, unless the unit has a volume', async (t) => {
  const mustMove = (target: SchedulerUnit, other: Partial<SchedulerMachine>): boolean => {
    const snapshot = withoutFaults({
      machines: [machineWith(1, {}, 'ready', 'replacing'), { ...machineWith(2), ...other }],
      units: [target],
      placements: [{ unit: target.name, machine: id(1) }],
    })
    const reasons = placementReasons(snapshot, snapshot.units[0]!)
    return mustMoveBeforeReboot(reasons.filter((each) => each.machine !== id(1)))
  }
  const web = unit('web.service')
  const data = unit('data.service', {}, true, { volumes: ['data'] })
  for (const fault of [
    { engineDown: true },
    { readonlyFilesystem: true },
    { drain: 'now' },
    { status: 'lost' },
  ] as const) {
    t.ok(mustMove(web, fault))
    t.notOk(mustMove(data, fault))
  }
  for (const hold of ['pause', 'startLimitHit'] as const) {
    const crashes = { hold, failedOn: new Map() }
    t.ok(mustMove({ ...web, crashes }, {}))
    t.notOk(mustMove({ ...data, crashes }, {}))
  }
})
