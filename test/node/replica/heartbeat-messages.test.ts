import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { HeartbeatTable } from '../../../src/core/liveness/heartbeat-table.ts'
import { textMax } from '../../../src/core/records/fields.ts'
import { Reports } from '../../../src/node/agent/status/reports.ts'
import {
  acceptHeartbeat,
  checkRelay,
  checkTable,
  heartbeatStatus,
} from '../../../src/node/replica/heartbeat-messages.ts'

const checkHeartbeat = (body: unknown) => acceptHeartbeat(body).heartbeat
const machine = 'a'.repeat(32)
const state = {
  ...({ v: 1, machine, generation: 1, hash: '', load: 'loaded', active: 'failed' } as const),
  ...{ sub: 'failed', containerId: '', imageDigest: '', restarts: 0, sinceMs: 0 },
}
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

t.test('an agent splits long states among heartbeats, so that a voter drops none', async (t) => {
  const reports = new Reports()
  const units = Array.from({ length: 200 }, (_, at) => `web@${at}.service`)
  // The longest texts that an agent writes, with the characters that are longest in JSON.
  const texts = { message: '\u001b'.repeat(textMax), image: 'x'.repeat(textMax) }
  for (const unit of units) reports.set({ ...state, ...texts, unit }, 0)
  let received = 0
  for (let heartbeats = 0; heartbeats < 10; heartbeats += 1) {
    const { reports: due, versions } = reports.reportsToSend(0)
    received += checkHeartbeat({ ...withoutPosition, reports: due }).reports.length
    reports.markAcknowledged(versions)
  }
  t.equal(received, units.length)
})
