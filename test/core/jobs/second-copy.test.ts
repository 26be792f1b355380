import t from 'tap'
import { chooseSecondCopy } from '../../../src/core/jobs/second-copy.ts'

type Machine = Parameters<typeof chooseSecondCopy>[0][number]

const minuteMs = 60_000
const nowMs = 100 * minuteMs
const machine = (id: string, changes: Partial<Machine> = {}): Machine => ({
  ...{ id, name: id, status: 'ready', statusSinceMs: nowMs, durable: false, ...changes },
})

t.test('machines with a disk are asked first, and the others take turns', async (t) => {
  const lost = machine('lost', { status: 'lost', durable: true })
  const others = [lost, machine('a'), machine('b'), machine('c'), machine('d', { durable: true })]
  t.has(chooseSecondCopy(others, { nowMs, turn: 0 }), { candidates: ['d', 'a', 'b'] })
  t.has(chooseSecondCopy(others, { nowMs, turn: 5 }), { candidates: ['d', 'c', 'a'] })
})

t.test('only a machine that has failed a short time ago is waited for', async (t) => {
  const kindWith = (changes: Partial<Machine>): string =>
    chooseSecondCopy([machine('a', { status: 'lost', ...changes })], { nowMs, turn: 0 }).kind
  t.equal(kindWith({ statusSinceMs: nowMs - 4 * minuteMs }), 'wait')
  t.equal(kindWith({ statusSinceMs: nowMs - 5 * minuteMs }), 'none')
  t.equal(kindWith({ statusSinceMs: nowMs + 60 * minuteMs }), 'none', 'the clock was set back')
  t.equal(kindWith({ power: { state: 'off', cause: 'idle', sinceMs: nowMs } }), 'none')
  t.equal(kindWith({ status: 'left' }), 'none')
})
