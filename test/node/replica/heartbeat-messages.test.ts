import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { HeartbeatTable } from '../../../src/core/liveness/heartbeat-table.ts'
import {
  acceptHeartbeat,
  checkRelay,
  checkTable,
  heartbeatStatus,
} from '../../../src/node/replica/heartbeat-messages.ts'

const checkHeartbeat = (body: unknown) => acceptHeartbeat(body).heartbeat
const machine = 'a'.repeat(32)
/**
 * The heartbeat of an older agent. Newer agents add a `position`: a random id for their process, and the heartbeat's
 * sequence number.
 */
const withoutPosition = { bootId: 'b', memberId: 0, silentForMs: 15_000, reports: [] }

t.test('older agents and voters may send heartbeats without sequence numbers', (t) => {
  const heartbeat = checkHeartbeat(withoutPosition)
  t.same(heartbeatStatus(heartbeat, 100), { position: undefined, silentUntilMs: 15_100 })
  const numbered = { ...withoutPosition, position: { run: 'r', sequence: 1 } }
  const { heartbeats } = checkRelay({
    heartbeats: [
      { machine, ageMs: 5, heartbeat: withoutPosition },
      { machine, ageMs: 5, heartbeat: numbered },
    ],
  })
  t.equal(heartbeats.length, 2, 'an unnumbered heartbeat does not invalidate the relay message')
  const table = new HeartbeatTable()
  const ages = checkTable({ ages: [{ machine, ageMs: 40 }] }).ages
  table.merge(
    ages.map((age) => ({ ...age, machine: machineId(age.machine) })),
    1000,
  )
  t.equal(table.lastHeartbeatMs(machineId(machine)), 960)
  t.end()
})

t.test('an invalid condition is dropped, and the heartbeat is still accepted', (t) => {
  const condition = { type: 'MountMissing', status: true, reason: 'DataNotMounted', message: '' }
  const long = { ...condition, message: 'x'.repeat(1025) }
  const heartbeat = { ...withoutPosition, conditions: [long, condition, 'x'] }
  t.same(checkHeartbeat(heartbeat).conditions, [condition])
  const { heartbeats } = checkRelay({ heartbeats: [{ machine, ageMs: 5, heartbeat }] })
  t.same(heartbeats[0]?.heartbeat.conditions, [condition])
  const many = Array.from({ length: 100 }, () => condition)
  t.equal(checkHeartbeat({ ...withoutPosition, conditions: many }).conditions?.length, 16)
  t.end()
})

t.test('a heartbeat with an incomplete position is refused', (t) => {
  const bad = [{ run: '', sequence: 1 }, { run: 'r', sequence: 0 }, { run: 'r' }, 'r']
  for (const position of bad) {
    t.throws(() => checkHeartbeat({ ...withoutPosition, position }), { code: 'JGD_BAD_REQUEST' })
  }
  t.end()
})
