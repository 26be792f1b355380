/** The record of a crash loop, and its effect on placement. */
import t from 'tap'
import type { MachineId } from '../../../../src/base/ids.ts'
import type { CrashRecord } from '../../../../src/core/records/schemas/unit.ts'
import {
  afterCrash,
  failureWindowMs,
  crashesOf,
  isObsolete,
  backoffLeftMs,
  placementsUntilStartLimit,
} from '../../../../src/core/placement/constraints/crash-loop.ts'

const a = 'a'.repeat(32) as MachineId
const b = 'b'.repeat(32) as MachineId
const crash = (machine: MachineId, kind: 'run' | 'image' = 'run') => ({
  machine,
  hash: 'h',
  kind,
  message: 'exit code 1',
})

function crashed(times: number, kind: 'run' | 'image'): CrashRecord {
  let record: CrashRecord | undefined
  for (let at = 0; at < times; at += 1) record = afterCrash('x', record, crash(a, kind), at)
  return record!
}

t.test('the backoff doubles up to five minutes, then the start limit is hit', async (t) => {
  const pauses = [1, 2, 3, 4, 5, 6, 7].map((times) => {
    const { untilMs, startLimitHit } = crashed(times, 'run')
    t.notOk(startLimitHit)
    return untilMs - (times - 1)
  })
  t.same(pauses, [5000, 10_000, 20_000, 40_000, 80_000, 160_000, 300_000])
  t.ok(crashed(placementsUntilStartLimit, 'run').startLimitHit)
})

t.test(
  'a unit that waits for its image never hits the start limit, and its record is bounded',
  async (t) => {
    const record = crashed(100, 'image')
    t.notOk(record.startLimitHit)
    t.equal(record.failures.length, placementsUntilStartLimit)
    t.equal(record.untilMs - 99, 300_000)
  },
)

t.test('a unit does not hit the start limit because of a broken machine', async (t) => {
  const earlier = crashed(placementsUntilStartLimit - 1, 'run')
  t.notOk(afterCrash('x', earlier, { ...crash(a), isMachineFault: true }, 100).startLimitHit)
})

t.test('a crash loop is forgotten after an hour, and when the unit file changes', async (t) => {
  const first = afterCrash('x', undefined, crash(a), 0)
  const second = afterCrash('x', first, crash(b), 1000)
  t.same(crashesOf(second, 'h', 2000), {
    hold: 'pause',
    failedOn: new Map([
      [a, 1],
      [b, 1],
    ]),
  })
  t.equal(crashesOf(second, 'other', 2000), undefined)
  t.same(crashesOf(second, 'h', failureWindowMs), { hold: 'none', failedOn: new Map([[b, 1]]) })
  t.equal(crashesOf(second, 'h', failureWindowMs + 1000), undefined)
  const again = afterCrash('x', second, crash(a), 2 * failureWindowMs)
  t.same(again.failures, [{ machine: a, atMs: 2 * failureWindowMs }])
  const edited = afterCrash('x', second, { ...crash(a), hash: 'other' }, 2000)
  t.equal(edited.failures.length, 1)
})

t.test('a crash recorded by a clock that was a day ahead does not delay the unit', async (t) => {
  const day = 86_400_000
  const ahead = afterCrash('x', undefined, crash(a), day)
  t.equal(crashesOf(ahead, 'h', 1000), undefined)
  t.equal(backoffLeftMs(ahead, 1000), 0)
  t.ok(isObsolete(ahead, 1000))
  t.same(crashesOf(ahead, 'h', day + 1), { hold: 'pause', failedOn: new Map([[a, 1]]) })
  const next = afterCrash('x', ahead, crash(b), 1000)
  t.same(
    next.failures.map(({ machine }) => machine),
    [b],
  )
})
