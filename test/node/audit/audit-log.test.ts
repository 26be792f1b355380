import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { type AuditEntry, auditEntriesMax } from '../../../src/node/audit/audit-entry.ts'
import { AuditLog } from '../../../src/node/audit/audit-log.ts'
import { RotatedLines } from '../../../src/node/audit/rotated-lines.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { silentLog } from '../api/fixture.ts'

/** Timers fire when the test calls `advance`. */
function manualClock() {
  let nowMs = 1_000_000
  let timers: { readonly dueMs: number; readonly fire: () => void }[] = []
  const clock: Clock = {
    monotonicMs: () => nowMs,
    wallMs: () => nowMs,
    after: (delayMs, fire) => {
      const timer = { dueMs: nowMs + delayMs, fire }
      timers.push(timer)
      return {
        cancel: () => {
          timers = timers.filter((other) => other !== timer)
        },
      }
    },
    atEndOfLoopTurn: setImmediate,
  }
  const advance = async (ms: number): Promise<void> => {
    nowMs += ms
    const due = timers.filter(({ dueMs }) => dueMs <= nowMs)
    timers = timers.filter(({ dueMs }) => dueMs > nowMs)
    for (const { fire } of due) fire()
    for (let turn = 0; turn < 20; turn += 1) await new Promise(setImmediate)
  }
  return { clock, advance }
}

const newDisk = (): SimulatedDisk => new SimulatedDisk(new SeededRandom(3))
const all = { limit: auditEntriesMax }
const change: AuditEntry = {
  atMs: 1,
  caller: 'token',
  id: 'a1',
  address: '10.0.0.1',
  method: 'PUT',
  url: '/v1/units/web.service',
  unit: 'web.service',
  result: 'ok',
}

t.test('a recorded change survives when the process is killed', async (t) => {
  const disk = newDisk()
  const { clock } = manualClock()
  const open = (): AuditLog => new AuditLog({ disk: disk.mount(), clock, log: silentLog })
  const first = open()
  await Promise.all([1, 2, 3].map((revision) => first.record({ ...change, revision })))
  disk.killProcess()
  const second = open()
  await second.record({ ...change, revision: 4 })
  const revisions = (await second.read(all)).map(({ revision }) => revision)
  t.same(revisions, [1, 2, 3, 4])
})

t.test('a power cut loses at most the last second of entries', async (t) => {
  for (let seed = 0; seed < 20; seed += 1) {
    const disk = new SimulatedDisk(new SeededRandom(seed))
    const { clock, advance } = manualClock()
    const log = new AuditLog({ disk: disk.mount(), clock, log: silentLog })
    await log.record({ ...change, revision: 1 })
    await advance(1000)
    await log.record({ ...change, revision: 2 })
    disk.losePower()
    const nextLog = new AuditLog({ disk: disk.mount(), clock, log: silentLog })
    await nextLog.record({ ...change, revision: 3 })
    const revisions = (await nextLog.read(all)).map(({ revision }) => revision)
    t.ok(revisions.includes(1), `seed ${seed}`)
    t.ok(revisions.includes(3), `seed ${seed}`)
  }
})

t.test('refused requests are counted, and cannot push a change out of the log', async (t) => {
  const { clock, advance } = manualClock()
  const log = new AuditLog({ disk: newDisk().mount(), clock, log: silentLog })
  await log.record(change)
  const refusal = { ...change, caller: 'anonymous', result: 'JGD_TOKEN_INVALID' } as const
  for (let at = 0; at < 100_000; at += 1) {
    const address = `10.1.${(at >> 8) & 255}.${at & 255}`
    log.recordDeduplicated({ ...refusal, id: undefined as never, address })
  }
  await advance(0)
  const before = await log.read(all)
  t.equal(before.length, 1 + 101, 'one entry for each of 100 addresses, and one for all others')
  t.match(before.at(-1), { address: 'other addresses' })
  await advance(600_000)
  const after = await log.read(all)
  const repeated = after.reduce((sum, entry) => sum + (entry.repeated ?? 0), 0)
  t.equal(repeated + 101, 100_000, 'every refusal is counted')
  t.ok(after.some(({ result }) => result === 'ok'))
})

t.test('entries are filtered by time, token and unit, and listed oldest first', async (t) => {
  const { clock } = manualClock()
  const log = new AuditLog({ disk: newDisk().mount(), clock, log: silentLog })
  for (const atMs of [10, 20, 30]) await log.record({ ...change, atMs })
  await log.record({ ...change, atMs: 40, id: 'b2', unit: 'db.service', url: '/v1/units/db' })
  await log.record({ ...change, atMs: 25, url: '/v1/kv?key=web.service', unit: undefined as never })
  const readTimes = async (query: object): Promise<number[]> =>
    (await log.read({ ...all, ...query })).map(({ atMs }) => atMs)
  t.same(await readTimes({}), [10, 20, 25, 30, 40])
  t.same(await readTimes({ limit: 2 }), [30, 40])
  t.same(await readTimes({ sinceMs: 20, untilMs: 30 }), [20, 25, 30])
  t.same(await readTimes({ callerId: 'b2' }), [40])
  t.same(
    await readTimes({ unit: 'web.service' }),
    [10, 20, 30],
    'a kv key with the name of the unit does not match',
  )
})

t.test('the last-used time of a token survives a restart', async (t) => {
  const disk = newDisk()
  const { clock, advance } = manualClock()
  const first = new AuditLog({ disk: disk.mount(), clock, log: silentLog })
  first.noteUse('a1')
  const usedMs = clock.wallMs()
  await advance(60_000)
  disk.killProcess()
  const second = new AuditLog({ disk: disk.mount(), clock, log: silentLog })
  second.noteUse('b2')
  t.same(await second.lastUses(), { a1: usedMs, b2: clock.wallMs() })
})

t.test('log files stay within their quota by dropping the oldest lines', async (t) => {
  const disk = newDisk().mount()
  const { clock } = manualClock()
  const bytesMax = 4000
  const lines = new RotatedLines({ disk, clock, log: silentLog, directory: 'd', bytesMax })
  for (let at = 0; at < 500; at += 1) await lines.append(`line ${at}`)
  let bytes = 0
  for (const name of await disk.list('d')) bytes += (await disk.readFile(`d/${name}`)).length
  t.ok(bytes <= bytesMax, `${bytes} bytes`)
  const kept: string[] = []
  for await (const group of lines.newestFirst()) kept.push(...group)
  t.ok(kept.length > 200)
  t.same(
    kept,
    kept.map((_, at) => `line ${499 - at}`),
  )
})

t.test('a sync that is due while a full file is being closed does not use that file', async (t) => {
  const { clock, advance } = manualClock()
  const disk = newDisk().mount()
  const open = disk.open.bind(disk)
  disk.open = async (path, options) => {
    const file = await open(path, options)
    const close = file.close.bind(file)
    file.close = () => close().then(() => advance(1000))
    return file
  }
  const errors: string[] = []
  const log = { ...silentLog, error: (message: string) => void errors.push(message) }
  const lines = new RotatedLines({ disk, clock, log, directory: 'd', bytesMax: 80 })
  for (let at = 0; at < 5; at += 1) await lines.append(`line ${at}`)
  t.ok((await disk.list('d')).length > 1)
  t.same(errors, [])
})

t.test('a failing disk does not delay requests, and the log continues afterwards', async (t) => {
  const disk = newDisk()
  const { clock } = manualClock()
  const log = new AuditLog({ disk: disk.mount(), clock, log: silentLog })
  await log.record({ ...change, revision: 1 })
  disk.faultProbabilities.failedWrite = 1
  await log.record({ ...change, revision: 2 })
  disk.faultProbabilities.failedWrite = 0
  await log.record({ ...change, revision: 3 })
  const revisions = (await log.read(all)).map(({ revision }) => revision)
  t.same(revisions, [1, 3])
})
