import t from 'tap'
import { acceptHeartbeat, checkRelay } from '../../../src/node/replica/heartbeat-messages.ts'

const machine = 'a'.repeat(32)
const plainHeartbeat = {
  position: { run: 'r', sequence: 1 },
  bootId: 'b',
  memberId: 0,
  silentForMs: 15_000,
}

t.test('an invalid condition is dropped, and the heartbeat is still accepted', (t) => {
  const condition = { type: 'MountMissing', status: true, reason: 'DataNotMounted', message: '' }
  const long = { ...condition, message: 'x'.repeat(1025) }
  const heartbeat = { ...plainHeartbeat, conditions: [long, condition, 'x'] }
  t.same(acceptHeartbeat(heartbeat).conditions, [condition])
  const { heartbeats } = checkRelay({ heartbeats: [{ machine, ageMs: 5, heartbeat }] })
  t.same(heartbeats[0]?.heartbeat.conditions, [condition])
  const many = Array.from({ length: 100 }, () => condition)
  t.equal(acceptHeartbeat({ ...plainHeartbeat, conditions: many }).conditions?.length, 16)
  t.end()
})

t.test('a heartbeat with an incomplete position is refused', (t) => {
  const bad = [{ run: '', sequence: 1 }, { run: 'r', sequence: 0 }, { run: 'r' }, 'r']
  for (const position of bad) {
    t.throws(() => acceptHeartbeat({ ...plainHeartbeat, position }), { code: 'JGD_BAD_REQUEST' })
  }
  t.end()
})
