import t from 'tap'
import {
  isMassLoss,
  ReplacementBudget,
  massLossWindowMs,
  hadMassLoss,
} from '../../../src/core/liveness/mass-loss.ts'

t.test(
  'in a mass loss, more than two machines and more than a fifth of the cluster were lost recently',
  async (t) => {
    const lossesAt = (count: number, ms: number): number[] =>
      Array.from({ length: count }, () => ms)
    t.notOk(isMassLoss(lossesAt(2, 1000), 3, 1000))
    t.ok(isMassLoss(lossesAt(3, 1000), 5, 1000))
    t.notOk(isMassLoss(lossesAt(20, 1000), 100, 1000))
    t.ok(isMassLoss(lossesAt(21, 1000), 100, 1000))
    t.notOk(isMassLoss(lossesAt(21, 1000), 100, 1000 + massLossWindowMs))
    t.notOk(isMassLoss([...lossesAt(20, 1000), ...lossesAt(20, -massLossWindowMs)], 100, 1000))
    t.notOk(
      isMassLoss(lossesAt(21, 86_401_000), 100, 1000),
      'losses dated a day in the future do not count',
    )
  },
)

t.test(
  'a past mass loss is recognized, but losses far apart in time are not a mass loss',
  async (t) => {
    const lossesEvery = (ms: number, count: number): number[] =>
      Array.from({ length: count }, (_, n) => n * ms)
    t.ok(hadMassLoss(lossesEvery(1000, 3), 5))
    t.notOk(hadMassLoss(lossesEvery(1000, 2), 5))
    t.notOk(hadMassLoss(lossesEvery(massLossWindowMs, 30), 30))
    t.ok(
      hadMassLoss(
        [
          ...lossesEvery(massLossWindowMs, 5),
          ...lossesEvery(1, 3).map((ms) => ms + 10 * massLossWindowMs),
        ].toReversed(),
        9,
      ),
    )
    t.notOk(hadMassLoss([], 0))
  },
)

t.test(
  'the budget limits how many units start per second, and unused allowance does not accumulate',
  async (t) => {
    const rate = new ReplacementBudget(10, 0)
    t.equal(rate.allowance(10, 0), 10)
    rate.take(10)
    t.equal(rate.allowance(10, 0), 0)
    t.equal(rate.waitMs(10), 500)
    t.equal(rate.allowance(10, 499), 0)
    t.equal(rate.allowance(10, 500), 5)
    t.equal(rate.allowance(10, 60_000), 10, 'unused allowance does not accumulate')
    t.equal(
      rate.allowance(10, 50_000),
      10,
      'a clock that is set back does not reduce the allowance',
    )
  },
)

t.test('a rate of 0.5 per second allows one start every two seconds', async (t) => {
  const rate = new ReplacementBudget(0.5, 0)
  t.equal(rate.allowance(0.5, 0), 1)
  rate.take(1)
  t.equal(rate.waitMs(0.5), 2000)
  t.equal(rate.allowance(0.5, 1999), 0)
  t.equal(rate.allowance(0.5, 2000), 1)
})

t.test('units start in few batches, however often the leader plans', async (t) => {
  const rate = new ReplacementBudget(25, 0)
  let started = 0
  let batches = 0
  for (let nowMs = 0; nowMs <= 12_000; nowMs += 10) {
    const count = rate.allowance(25, nowMs)
    rate.take(count)
    started += count
    if (count > 0) batches += 1
  }
  t.same({ started, batches }, { started: 25 + 12 * 25, batches: 26 })
})
