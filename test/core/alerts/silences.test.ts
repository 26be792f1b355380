import t from 'tap'
import type { Problem } from '../../../src/core/alerts/rule.ts'
import { countDown, drainSilenceMs, silenceFinder } from '../../../src/core/alerts/silences.ts'
import type { SilenceRecord } from '../../../src/core/records/schemas/alert.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'

const minuteMs = 60_000
const silence = (changes: Partial<SilenceRecord>): SilenceRecord => ({
  v: 1,
  id: 's',
  reason: '',
  createdMs: 0,
  leftMs: 10 * minuteMs,
  ...changes,
})

/** Counts down every five seconds, and applies the writes. */
class Leader {
  readonly stored = new Map<string, SilenceRecord>()
  writes = 0
  #endsMs: ReadonlyMap<string, number> = new Map()
  #electedMs = 0
  #nowMs = 0

  /** The new leader's monotonic clock has another origin. */
  elect(): void {
    this.#endsMs = new Map()
    this.#nowMs -= 1e9
    this.#electedMs = this.#nowMs
  }

  /** Returns for how many minutes a silence was in force. */
  run(minutes: number, machine?: Partial<MachineRecord>): number {
    const machines = machine ? [{ id: 'm', name: 'n3', ...machine } as MachineRecord] : []
    let steps = 0
    for (let step = 0; step < minutes * 12; step += 1, this.#nowMs += 5000) {
      const times = { electedMs: this.#electedMs, nowMs: this.#nowMs, wallMs: 0 }
      const stored = [...this.stored.values()]
      const result = countDown({ stored, machines, endsMs: this.#endsMs, ...times })
      this.#endsMs = result.endsMs
      this.writes += result.writes.size
      for (const [id, record] of result.writes)
        if (record === undefined) this.stored.delete(id)
        else this.stored.set(id, record)
      steps += result.active.length
    }
    return steps / 12
  }
}

t.test('a silence lasts for its duration, with few writes, and is then deleted', async (t) => {
  const leader = new Leader()
  leader.stored.set('s', silence({}))
  t.equal(leader.run(20), 10)
  t.equal(leader.stored.size, 0)
  t.ok(leader.writes < 30)
})

t.test('a silence ends although no leader lasts longer than 30 seconds', async (t) => {
  const leader = new Leader()
  leader.stored.set('s', silence({}))
  for (let term = 0; term < 25; term += 1) {
    leader.elect()
    leader.run(0.5)
  }
  t.equal(leader.stored.size, 0)
})

t.test('a drain silences its machine for an hour, and again when it is switched off', async (t) => {
  const leader = new Leader()
  const drain = { sinceMs: 1 }
  t.equal(leader.run(90, { status: 'ready', drain }), drainSilenceMs / minuteMs)
  t.equal(leader.run(90, { status: 'lost', drain }), 60)
  leader.elect()
  leader.writes = 0
  t.same([leader.run(10, { status: 'lost', drain }), leader.writes], [0, 0], 'it stays expired')
  t.equal(leader.run(10, { status: 'ready', drain }), 0)
  t.equal(leader.run(10, { status: 'lost', drain }), 0, 'a second loss is not silenced')
  const next = { status: 'lost', drain: { sinceMs: 3 } } as const
  t.equal(leader.run(10, next), 10)
  leader.stored.set('m', { ...leader.stored.get('m')!, leftMs: 0 })
  t.equal(leader.run(10, next), 0, 'a client can end it')
  t.equal(leader.run(90, { status: 'lost', drain: { sinceMs: 2, byUpgrade: true } }), 15)
  t.same([leader.run(1, { status: 'lost' }), leader.stored.size], [0, 0])
})

t.test('a silence covers the problems that match all of its matchers', async (t) => {
  const on = (id: string) => ({ machine: { id, name: id } })
  const covers = (problem: Partial<Problem>, ...all: Partial<SilenceRecord>[]): boolean =>
    silenceFinder(all.map(silence), 'Rule', (service) =>
      service === 'shop-web@.service' ? 'shop' : undefined,
    )({ subject: '', summary: '', description: '', ...problem }) !== undefined
  t.ok(covers({}, { rule: 'Rule' }))
  t.ok(covers(on('a'), { rule: 'Rule', ...on('a') }))
  t.notOk(covers(on('a'), { rule: 'Other', ...on('a') }, { rule: 'Rule', ...on('b') }))
  t.notOk(covers({}, on('a'), { project: 'shop' }, { unit: 'a.service' }))
  const web = { unit: 'shop-web@1.service' }
  for (const each of [{ project: 'shop' }, web, { unit: 'shop-web@.service' }])
    t.ok(covers(web, each))
  t.notOk(covers({ unit: 'shop-other.service' }, { project: 'shop' }), 'a name proves nothing')
  t.notOk(covers({ causedBy: ['a', 'b'] }, on('a')))
  t.ok(covers({ causedBy: ['a', 'b'] }, on('a'), on('b')))
})
