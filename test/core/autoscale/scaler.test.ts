import t from 'tap'
import type { Reading } from '../../../src/core/autoscale/formula.ts'
import { type ScalingRound, roundMs, Scaler } from '../../../src/core/autoscale/scaler.ts'

/** `needed` is null for a metric without data. */
const reading = (needed: number | null): Reading => ({
  metric: 'url',
  target: 10,
  result: needed === null ? null : { value: 10 * needed, needed },
  note: needed === null ? 'HTTP 503' : '',
})

/** A service whose instances are ready as soon as the scaler asks for them. */
class Service {
  count: number
  reason = ''
  readonly #scaler: Scaler
  #nowMs = 0

  constructor(count: number, rules = {}) {
    this.count = count
    this.#scaler = new Scaler({ min: 1, max: 100, downWindowMs: 300_000, ...rules })
  }

  round(needs: readonly (number | null)[], changes: Partial<ScalingRound> = {}): number {
    const readiness = Array<boolean>(this.count).fill(true)
    const round = { nowMs: this.#nowMs, readiness, readings: needs.map(reading), bounds: [] }
    ;({ to: this.count, reason: this.reason } = this.#scaler.decide({ ...round, ...changes }))
    this.#nowMs += roundMs
    return this.count
  }

  /** The seconds from the next round until the count changes; Infinity if it does not change within an hour. */
  secondsUntilChange(...needs: readonly (number | null)[]): number {
    const before = this.count
    for (let ms = 0; ms < 3_600_000; ms += roundMs)
      if (this.round(needs) !== before) return ms / 1000
    return Infinity
  }
}

t.test(
  'one autoscaler round can double the instance count or add four instances, but never exceeds the maximum',
  async (t) => {
    const service = new Service(1, { max: 30 })
    t.equal(service.round([50]), 5)
    t.equal(
      service.reason,
      'the URL needs 50 (500 in all, target 10 per instance), but a round adds at most 4',
    )
    t.same([service.round([50]), service.round([50]), service.round([50])], [10, 20, 30])
    t.match(service.reason, /but the maximum is 30$/)
  },
)

t.test('scaling down follows the highest need of the last 300 s', async (t) => {
  const service = new Service(8)
  service.round([8])
  for (let round = 0; round < 4; round += 1) service.round([5])
  t.match(service.reason, /but scaling down waits another 255 s$/)
  t.equal(service.secondsUntilChange(2), 240)
  t.equal(service.count, 5)
  t.match(service.reason, /but 5 were needed within the last 300 s$/)
  t.equal(service.secondsUntilChange(2), 45)
  t.equal(service.count, 2)
})

t.test('a new scaler (after an election) waits a whole window before it scales down', async (t) => {
  t.equal(new Service(8).secondsUntilChange(1), 300)
  t.equal(new Service(8, { downWindowMs: 0 }).secondsUntilChange(1), 0)
})

t.test('instances that an operator adds stay for a whole window', async (t) => {
  const service = new Service(1)
  t.equal(service.secondsUntilChange(1), Infinity)
  service.count = 6
  t.equal(service.secondsUntilChange(1), 300)
})

t.test(
  'a metric without data prevents scaling down, and restarts the scale-down window',
  async (t) => {
    const service = new Service(8)
    t.equal(service.secondsUntilChange(null), Infinity)
    t.equal(service.secondsUntilChange(1, null), Infinity)
    t.equal(service.reason, 'the URL has no data (HTTP 503)')
    t.equal(service.round([12, null]), 12, 'another metric may still add instances')
    t.equal(service.secondsUntilChange(null), Infinity)
    t.equal(service.secondsUntilChange(1), 300)
  },
)

t.test('the minimum and the maximum apply immediately, even without data', async (t) => {
  t.equal(new Service(0, { min: 20 }).round([null]), 20)
  t.equal(new Service(8, { max: 3 }).round([null]), 3)
  t.equal(new Service(2, { min: 0, downWindowMs: 0 }).round([0]), 0)
})

t.test('scaling down never leaves only the instances that are not ready', async (t) => {
  const countAfter = (...readiness: boolean[]): number =>
    new Service(4, { downWindowMs: 0 }).round([2], { readiness })
  t.equal(countAfter(false, false, true, true), 4)
  t.equal(countAfter(true, false, true, true), 3)
  t.equal(countAfter(true, false, false, false), 2)
})

t.test(
  'a lower bound that the service sets (for example for canaries) overrides the maximum',
  async (t) => {
    const service = new Service(8, { max: 2 })
    t.equal(service.round([1], { bounds: [{ min: 4, reason: 'canaries run' }] }), 4)
    t.match(service.reason, /but canaries run$/)
  },
)
