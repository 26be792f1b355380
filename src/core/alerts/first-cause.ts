/** Finds the service whose trouble explains that of another one: the database, not the web service that depends on it. */
import { nameInProject } from '../../base/units/projects.ts'
import { serviceOf, waitTexts } from '../../base/units/services.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'
import type { FirstCause } from '../../base/network/route-health.ts'

export interface CauseFacts {
  readonly statusOf: (service: string) => ServiceStatus | undefined
  readonly projectOf: (service: string) => string | undefined
  readonly machines: readonly Pick<MachineRecord, 'id' | 'name'>[]
}

/** The search looks at no more services than this. */
const searchedMax = 200

/** Undefined if `service` and all that it depends on are up. */
export function firstCauseOf(service: string, facts: CauseFacts): FirstCause | undefined {
  const seen = new Set<string>()
  const search = (name: string, isSuspect: boolean): ServiceStatus | undefined => {
    const status = facts.statusOf(name)
    if (status === undefined || seen.has(name) || seen.size >= searchedMax) return undefined
    seen.add(name)
    const { waitsFor, dependsOn = [] } = status
    const isCause = isDown(status) || (isSuspect && status.phase !== 'ready')
    let deeper = waitsFor?.awaited ? search(serviceOf(waitsFor.awaited), isCause) : undefined
    // A service without a health check stays ready while its own dependency is down.
    for (const other of dependsOn) deeper ??= search(other, false)
    return deeper ?? (isCause ? status : undefined)
  }
  const found = search(service, true)
  return found && { service: found.service, ...describe(found, facts) }
}

/** A single container in a crash loop is ready now and then. */
const isDown = (status: ServiceStatus): boolean =>
  status.counts.ready === 0 ||
  (status.counts.wanted === 1 && status.phase === 'blocked' && status.waitsFor?.kind === 'failure')

function startCommand(service: string, project: string | undefined): string {
  if (project !== undefined)
    return `jangada compose -p ${project} start ${nameInProject(project, service)}`
  return `jangada start ${service.replace('@.', '@INSTANCE.')}`
}

function describe(
  { service, phase, waitsFor }: ServiceStatus,
  { machines, projectOf }: CauseFacts,
): Omit<FirstCause, 'service'> {
  if (phase === 'stopped')
    return { text: `${service} is stopped`, next: startCommand(service, projectOf(service)) }
  if (waitsFor === undefined) return { text: `${service} is ${phase}`, next: 'jangada ps --all' }
  const { unit, kind, awaited, lostMachine } = waitsFor
  if (awaited !== undefined)
    return { text: `${unit} waits for ${awaited}`, next: `jangada status ${awaited}` }
  const lost = machines.find(({ id }) => id === lostMachine)
  return {
    text: `${unit} ${waitTexts[kind]}${lost ? `, because ${lost.name} is lost` : ''}`,
    next: `jangada ${kind === 'machine' ? 'why' : 'status'} ${unit}`,
  }
}
