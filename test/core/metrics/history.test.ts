import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { type Frame, rowBytesOf, RowsBuilder } from '../../../src/core/metrics/frame.ts'
import { History } from '../../../src/core/metrics/history.ts'
import { historyMs, resolutions, tableNames, tables } from '../../../src/core/metrics/series.ts'

const stepMs = 10_000
const minuteMs = 60_000
const hourMs = 3_600_000
const midnightMs = Date.UTC(2026, 0, 1)
const key = 7

function frameOf(atMs: number, cpuCores: number): Frame {
  const builder = new RowsBuilder('units', 'sum')
  builder.add(key, [cpuCores])
  return { table: 'units', stepMs, atMs, rows: runWithoutYielding(builder.build()) }
}

/**
 * Adds a frame (one sample of each unit) every 10 s, as a leader does. The unit uses as many cores as hours have passed
 * since midnight. Returns the time of the last frame.
 */
function record(history: History, fromMs: number, forMs: number): number {
  for (let atMs = fromMs; atMs < fromMs + forMs; atMs += stepMs) {
    history.add(frameOf(atMs, Math.floor((atMs - midnightMs) / hourMs)), atMs)
    if (atMs % (2 * minuteMs) === 0) runWithoutYielding(history.downsample(atMs))
  }
  return fromMs + forMs - stepMs
}

function read(history: History, rangeMs: number, nowMs: number) {
  const { series, ...graph } = history.read('units', key, rangeMs, nowMs)
  return { ...graph, cores: series['cpuCores'] ?? [] }
}

t.test(
  'a history keeps the last hour in 10 s steps, and the last day in 2 min steps',
  async (t) => {
    const history = new History()
    const nowMs = record(history, midnightMs, 26 * hourMs)
    const hour = read(history, hourMs, nowMs)
    t.same([hour.stepMs, hour.cores], [stepMs, Array<number>(360).fill(25)])
    const day = read(history, historyMs, nowMs)
    t.equal(day.stepMs, 2 * minuteMs)
    const expected = Array.from({ length: 721 }, (_, at) => Math.floor((at + 59) / 30))
    t.same(
      day.cores,
      expected,
      'the unfinished last step is computed from the high-resolution frames',
    )
    t.equal(history.bytes, (360 + 720 + 72) * rowBytesOf('units'), 'older frames are gone')
  },
)

t.test('an outage is a gap, and the last minutes before the outage are not lost', async (t) => {
  const history = new History()
  record(history, midnightMs, 5 * minuteMs)
  const nowMs = record(history, midnightMs + 3 * hourMs, 70 * minuteMs)
  const { startMs, cores } = read(history, historyMs, nowMs)
  t.equal(startMs, midnightMs)
  t.strictSame(cores.slice(0, 91), [0, 0, 0, ...Array<null>(87).fill(null), 3])
})

t.test(
  "a unit's usage is averaged over the whole step, even if it ran for only part of it",
  async (t) => {
    const history = new History()
    for (let step = 0; step < 24; step += 1) {
      const frame = frameOf(midnightMs + step * stepMs, 4)
      history.add(step < 3 ? frame : { ...frame, rows: new Uint8Array(0) }, frame.atMs)
    }
    const nowMs = midnightMs + 3 * hourMs
    const firstPoints = () => read(history, historyMs, nowMs).cores.slice(0, 2)
    t.strictSame(firstPoints(), [1, null], 'the average is right before downsampling')
    runWithoutYielding(history.downsample(nowMs))
    t.strictSame(firstPoints(), [1, null], 'the average is right after downsampling')
  },
)

t.test('an empty history has one point without a value', async (t) => {
  t.strictSame(read(new History(), historyMs, midnightMs), {
    startMs: midnightMs,
    stepMs,
    cores: [null],
  })
})

t.test('a wall clock that is wrong for a minute costs a minute of history', async (t) => {
  for (const errorMs of [1000 * historyMs, -1000 * historyMs]) {
    const history = new History()
    const beforeMs = record(history, midnightMs, hourMs)
    record(history, midnightMs + errorMs, minuteMs)
    const nowMs = record(history, beforeMs + stepMs, minuteMs)
    t.ok(read(history, hourMs, nowMs).cores.filter((cores) => cores !== null).length >= 360 - 6)
  }
})

t.test('a member gets its missing frames from the leader, the newest first', async (t) => {
  const leader = new History()
  const member = new History()
  const nowMs = record(leader, midnightMs, 3 * hourMs)
  record(member, midnightMs + hourMs, 100 * minuteMs)
  const missing = leader.missingFrom(member.contents, nowMs)
  t.equal(missing[0]?.atMs, nowMs)
  t.ok(missing.every((frame) => member.add(frame, nowMs)))
  t.same(read(member, historyMs, nowMs), read(leader, historyMs, nowMs))
  t.same(leader.missingFrom(member.contents, nowMs), [])
})

t.test('a malformed frame is refused', async (t) => {
  const frame = frameOf(midnightMs, 1)
  for (const change of [{ rows: new Uint8Array(3) }, { atMs: midnightMs + 1 }, { stepMs: 5000 }]) {
    t.notOk(new History().add({ ...frame, ...change }, midnightMs))
  }
})

/** A history with every frame of a day. `rowCounts` gives the rows per frame. A table's frames share one buffer. */
function filled(rowCounts: Readonly<Record<(typeof tableNames)[number], number>>): History {
  const history = new History()
  for (const table of tableNames) {
    const rows = new Uint8Array(rowCounts[table] * rowBytesOf(table))
    for (const resolution of resolutions) {
      for (let back = resolution.framesMax + 5; back > 0; back -= 1) {
        const atMs = midnightMs - back * resolution.stepMs
        history.add({ table, stepMs: resolution.stepMs, atMs, rows }, atMs)
      }
    }
  }
  return history
}

t.test(
  '2,000 machines and 50,000 units need 184 MB, and no cluster needs more than 308 MB',
  async (t) => {
    const large = filled({ cluster: 1, machines: 2000, units: 50_000, requests: 0 })
    t.equal(Math.round(large.bytes / 1e6), 184)
    const stepOf = (table: 'machines' | 'units', rangeMs: number): number =>
      large.read(table, key, rangeMs, midnightMs).stepMs
    t.same([stepOf('machines', hourMs), stepOf('machines', historyMs)], [stepMs, 2 * minuteMs])
    t.same(
      [5 * minuteMs, hourMs, historyMs].map((rangeMs) => stepOf('units', rangeMs)),
      [stepMs, 2 * minuteMs, 20 * minuteMs],
    )
    const largest = {
      cluster: 1,
      machines: tables.machines.rowsMax,
      units: tables.units.rowsMax,
      requests: tables.requests.rowsMax,
    }
    t.ok(filled(largest).bytes < 308e6)
  },
)
