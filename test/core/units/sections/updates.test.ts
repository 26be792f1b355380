import t from 'tap'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'

const parse = (rules: string) =>
  parseContainerUnit('web@1.service', `[Container]\nImage=nginx\n[X-Fleet]\n${rules}\n`)

t.test('the monitor time is the delay by default, and the delay is never shorter', async (t) => {
  for (const [rules, delayMs, monitorMs] of [
    ['UpdateParallelism=2', 5000, 5000],
    ['UpdateDelay=30s', 30_000, 30_000],
    ['UpdateMonitor=1s', 1000, 1000],
    ['UpdateDelay=30s\nUpdateMonitor=1s', 30_000, 1000],
    ['UpdateDelay=1s\nUpdateMonitor=30s', 30_000, 30_000],
  ] as const) {
    t.match(parse(rules), { spec: { update: { delayMs, monitorMs } } }, rules)
  }
  t.match(parse('UpdateMonitor=2h'), { problems: [{ reason: /UpdateMonitor=2h: .* at most 1 h/ }] })
})

t.test('a file has the default times only if it sets neither', async (t) => {
  const defaults = { spec: { update: { hasDefaultTimes: true } } }
  t.has(parse('UpdateParallelism=2'), defaults)
  t.notHas(parse('UpdateDelay=5s'), defaults)
  t.notHas(parse('UpdateMonitor=5s'), defaults)
})
