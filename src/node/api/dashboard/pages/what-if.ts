/** The page with the prediction that the leader keeps. */
import type { KeptLosses } from '../../machines/response-schemas.ts'
import { problemsFirst } from '../health.ts'
import { byName } from '../names.ts'
import type { Page } from '../views.ts'
import { getCachedOrThrow, loadingNotice, type PageSource } from './source.ts'

const healths = { fails: 'bad', pauses: 'waiting', serves: 'good' } as const

export function whatIfPage(source: PageSource): Page {
  const { value } = getCachedOrThrow<KeptLosses>(source, {
    url: '/v1/what-if/worst',
    maxAgeMs: 2000,
  })
  if (value === undefined) return loadingNotice
  if (value.last === undefined) return { kind: 'what-if', last: null }
  const { ageMs, isCurrent, machines, critical } = value.last
  const losses = value.last.losses.map(({ machine, survives, text, affected, services }) => ({
    machine,
    survives,
    text,
    services: services.map((each) => ({
      name: each.service,
      health: healths[each.effect],
      text: each.text,
    })),
    more: affected - services.length,
  }))
  const cells = losses.flatMap(({ services }) => services).toSorted(byName)
  const services = [
    ...new Set(problemsFirst(cells, ({ health }) => health).map(({ name }) => name)),
  ]
  return { kind: 'what-if', last: { ageMs, isCurrent, machines, critical, services, losses } }
}
