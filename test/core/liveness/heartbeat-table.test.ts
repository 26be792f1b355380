import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import {
  isEarlier,
  trackedMachinesMax,
  HeartbeatTable,
} from '../../../src/core/liveness/heartbeat-table.ts'

const id = (n: number) => machineId(n.toString(16).padStart(32, '0'))
const status = (sequence: number, silentUntilMs = 0, run = 'first') => ({
  position: { run, sequence },
  silentUntilMs,
})
const lastHeartbeat = (sequence: number, ageMs: number, run = 'first') => ({ run, sequence, ageMs })

t.test('a new leader learns from the other voters which heartbeats they received', (t) => {
  const mine = new HeartbeatTable()
  const theirs = new HeartbeatTable()
  theirs.record(id(1), 900)
  theirs.record(id(2), 100)
  mine.record(id(2), 50_000)
  mine.merge(theirs.ages(1000, 5000), 60_000)
  t.equal(mine.lastHeartbeatMs(id(1)), 59_900, 'ages are converted to the local clock')
  t.equal(mine.lastHeartbeatMs(id(2)), 59_100, 'the more recent heartbeat wins')
  t.end()
})

t.test(
  'a new leader learns from the other voters which agents announced a pause in their heartbeats',
  (t) => {
    const mine = new HeartbeatTable()
    const theirs = new HeartbeatTable()
    mine.record(id(1), 59_000, status(7))
    theirs.record(id(1), 900, status(8, 15_900))
    theirs.record(id(2), 900, status(3, 950))
    mine.merge(theirs.ages(1000, 5000), 60_000)
    t.equal(mine.silentUntilMs(id(1)), 74_900, 'the silence lasts for its remaining 14.9 s')
    t.equal(mine.silentUntilMs(id(2)), 0, 'this silence is over')
    mine.merge([{ machine: id(1), ageMs: 10, silentForMs: 0, last: lastHeartbeat(7, 10) }], 60_500)
    t.equal(
      mine.silentUntilMs(id(1)),
      74_900,
      'merging older heartbeats does not end the planned silence',
    )
    mine.merge([{ machine: id(1), ageMs: 10 }], 60_500)
    t.equal(
      mine.silentUntilMs(id(1)),
      74_900,
      'merging an entry without a heartbeat does not end the silence either',
    )
    t.equal(mine.lastHeartbeatMs(id(1)), 60_490)
    t.end()
  },
)

t.test('a heartbeat that arrives out of order shows only that the machine is alive', (t) => {
  const table = new HeartbeatTable()
  table.record(id(1), 100, status(1))
  table.record(id(1), 150, status(2, 15_000))
  table.record(id(1), 160, status(2, 15_010))
  t.equal(table.silentUntilMs(id(1)), 15_000, 'a duplicate via another voter is ignored')
  table.record(id(1), 200, status(1))
  t.equal(table.lastHeartbeatMs(id(1)), 200)
  t.equal(
    table.silentUntilMs(id(1)),
    15_000,
    'the late heartbeat does not cancel the planned silence',
  )
  table.record(id(1), 150, status(3))
  t.equal(table.lastHeartbeatMs(id(1)), 200)
  t.equal(
    table.silentUntilMs(id(1)),
    0,
    'a newer heartbeat ends the silence, although an older one arrived after it',
  )
  t.ok(isEarlier({ run: 'a', sequence: 1 }, { run: 'a', sequence: 2 }))
  t.notOk(isEarlier({ run: 'a', sequence: 2 }, { run: 'a', sequence: 2 }))
  t.notOk(isEarlier({ run: 'b', sequence: 1 }, { run: 'a', sequence: 2 }))
  t.notOk(isEarlier({ run: 'a', sequence: 2 }, undefined))
  t.end()
})

t.test('an agent restart resets the sequence, and older heartbeats are ignored', (t) => {
  const table = new HeartbeatTable()
  table.record(id(1), 100, status(90, 15_000))
  table.record(id(1), 5000, status(1, 0, 'second'))
  t.equal(table.silentUntilMs(id(1)), 0, 'the restart ended the planned silence')
  table.merge(
    [{ machine: id(1), ageMs: 5000, silentForMs: 9900, last: lastHeartbeat(90, 5000) }],
    5100,
  )
  t.equal(
    table.silentUntilMs(id(1)),
    0,
    'an entry from before the restart is ignored when tables are merged',
  )
  t.end()
})

t.test('the table is bounded; the least recently updated entry is dropped first', (t) => {
  const table = new HeartbeatTable()
  for (let n = 0; n <= trackedMachinesMax; n += 1) table.record(id(n), n)
  t.equal(table.lastHeartbeatMs(id(0)), undefined)
  t.equal(table.lastHeartbeatMs(id(1)), 1)
  t.equal(table.ages(trackedMachinesMax, Infinity).length, trackedMachinesMax)
  t.end()
})

t.test('a silence with an old sequence number lasts until a later heartbeat', async (t) => {
  const table = new HeartbeatTable()
  table.record(id(1), 100, status(90, 0))
  table.record(id(1), 200, status(60, 10_200))
  table.record(id(1), 100, status(90, 0))
  t.equal(table.silentUntilMs(id(1)), 10_200)
  table.record(id(1), 350, status(91, 0))
  table.record(id(1), 200, status(60, 10_200))
  t.equal(table.silentUntilMs(id(1)), 0)
})
