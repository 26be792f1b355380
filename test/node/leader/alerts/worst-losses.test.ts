import t from 'tap'
import type { ServiceOutcome } from '../../../../src/base/machines/prediction.ts'
import { WorstLosses } from '../../../../src/node/leader/alerts/worst-losses.ts'

t.test('of 300 machines, the picture keeps the problems, and each row is complete', async (t) => {
  const worst = new WorstLosses()
  const counts = { containers: 2, stopped: 1, replaced: 1, to: [] }
  const downFrom = new Map([
    [290, 0],
    [300, 99],
  ])
  for (let number = 1; number <= 300; number += 1) {
    const services = Array.from({ length: 100 }, (_, at): ServiceOutcome => ({
      ...counts,
      service: `s${at}`,
      outcome: at >= (downFrom.get(number) ?? 100) ? 'down' : 'serves',
    }))
    worst.add(`n${number}`, {
      survives: !downFrom.has(number),
      keepsQuorum: true,
      services,
      addresses: [],
      woken: [],
    })
  }
  const losses = worst.list()
  t.match(losses, [
    { machine: 'n290', affected: 100 },
    { machine: 'n300', services: [{ service: 's99', effect: 'fails' }] },
    { machine: 'n1' },
  ])
  t.same(
    losses.map(({ services }) => services.length),
    Array(12).fill(48),
  )
  t.equal(
    new Set(losses.flatMap(({ services }) => services.map(({ service }) => service))).size,
    48,
  )
})
