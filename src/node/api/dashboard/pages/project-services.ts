/** Tells the printer of names (`shownText`) which services belong to projects. */
import { serviceOf } from '../../../../base/units/services.ts'
import { unitsNamedIn } from '../../../../base/units/shown-names.ts'
import { projectOfCopy } from '../../../../core/units/name-meanings.ts'
import type { Page } from '../views.ts'
import { mayRead, type PageSource } from './source.ts'

/** A page may quote any name from its URL, so a hidden service must look like a service that does not exist. */
function visibleProjectOf(source: PageSource, service: string): string | undefined {
  const { overview, live } = source
  if (!overview.maySeeService(service)) return undefined
  const record = live.model.services.get(service)?.value
  if (record?.kind === 'counted') return record.project
  const isRemoved = record === undefined && !overview.unitIndex.services.has(service)
  return isRemoved && mayRead(source) ? live.pastProjectOf(service) : undefined
}

export function isInProject(source: PageSource, unit: string): boolean {
  const projectOf = (service: string) => visibleProjectOf(source, service)
  return (projectOf(serviceOf(unit)) ?? projectOfCopy(serviceOf(unit), projectOf)) !== undefined
}

/** Searches the finished page, so the result has no name that was redacted. */
export function projectServicesOn(page: Page, source: PageSource): readonly string[] {
  const named = new Set<string>()
  const search = (value: unknown): void => {
    if (typeof value === 'string') {
      for (const unit of unitsNamedIn(value)) named.add(serviceOf(unit))
    } else if (typeof value === 'object' && value !== null) {
      for (const part of Object.values(value)) search(part)
    }
  }
  search(page)
  return [...named].filter((service) => isInProject(source, service)).toSorted()
}
