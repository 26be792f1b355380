/** The leader's prediction for the sample cluster. */
import type { ServiceOutcome } from '../../../../src/base/machines/prediction.ts'
import type { ForecastSummary } from '../../../../src/node/leader/alerts/forecast.ts'
import { WorstLosses } from '../../../../src/node/leader/alerts/worst-losses.ts'

const one = { containers: 1, stopped: 1, replaced: 1, to: ['n4'], afterMs: 1000 }
const serves = (service: string): ServiceOutcome => ({
  ...one,
  service,
  outcome: 'serves',
  containers: 4,
})
const outcomes: Readonly<Record<string, ServiceOutcome[]>> = {
  n1: [serves('shop-web@.service'), serves('shop-proxy@.service')],
  n2: [
    { ...one, service: 'db.service', outcome: 'fails-over', afterMs: 31_000, lossMs: 38_000 },
    serves('shop-web@.service'),
  ],
  n3: [
    {
      ...one,
      service: 'shop-db@.service',
      outcome: 'down',
      reason: 'volume shop_pgdata is only on n3',
      hint: 'x-failover: true',
    },
    { ...serves('shop-web@.service'), lacks: 'shop-db@.service' },
  ],
  n5: [{ ...one, service: 'mail.service', outcome: 'restarts' }],
}

export function sampleForecast(machines: number): ForecastSummary {
  const worst = new WorstLosses()
  for (let number = 1; number <= machines; number += 1) {
    const name = `n${number}`
    const services = [...(outcomes[name] ?? []), serves('browser@.service')]
    worst.add(name, {
      survives: name !== 'n3',
      keepsQuorum: true,
      services,
      addresses: [],
      woken: [],
    })
  }
  return { critical: ['n3'], ageMs: 42_000, isCurrent: true, machines, losses: worst.list() }
}
