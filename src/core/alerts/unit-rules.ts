/** The alert rules about units. Their texts never quote the reason in a status, which may contain a unit's output. */
import { isStalled, isStuck } from '../../base/units/services.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'
import type { ClusterFacts, Problem, AlertRule } from './rule.ts'
import { firstCauseOf } from './first-cause.ts'

/**
 * A service in a crash loop is ready now and then, so it counts as failing for this long after each restart. This time
 * is shorter than `forMs`, so a single restart causes no alert.
 */
const recentMs = 60_000

export const unitFailing: AlertRule = {
  name: 'JangadaUnitFailing',
  severity: 'warning',
  forMs: 120_000,
  plural: 'services are failing',
  command: 'jangada status',
  *problems(facts) {
    for (const status of facts.services) {
      const problem = problemOf(status, facts.commonWallMs)
      const cause = problem && firstCauseOf(status.service, facts)
      if (problem === undefined || cause === undefined || cause.service === status.service)
        yield problem
      else
        yield {
          ...problem,
          description: `${problem.summary}, probably because ${cause.text}. Next: ${cause.next}`,
        }
    }
  },
}

function problemOf(
  { service, phase, waitsFor, lastRestart }: ServiceStatus,
  wallMs: number,
): Problem | undefined {
  const cause = isStuck({ phase }) ? waitsFor?.kind : undefined
  if (cause === 'failure') return failure(service, `is ${phase}, because a unit has failed`)
  if (lastRestart !== undefined && Math.abs(wallMs - lastRestart.atMs) < recentMs)
    return failure(service, 'has a container that starts and ends again and again')
  // A failing unit has not recovered just because its machine is lost.
  if (cause !== 'machine') return undefined
  return { ...failure(service, `is ${phase}, because a unit has no machine`), isOutdated: true }
}

/**
 * The alert names no replica and no machine. They change while a service fails, and Alertmanager would treat a changed
 * label as a new alert.
 */
const failure = (service: string, fault: string): Problem => ({
  subject: service,
  unit: service,
  summary: `${service} is failing`,
  description: `${service} ${fault}. Next: run "jangada status" and "jangada ps ${service} --full"`,
})

/** A server may need minutes to boot. `power-on-timeout-seconds` bounds this state. */
export const isCapacityBooting = ({ machines }: Pick<ClusterFacts, 'machines'>): boolean =>
  machines.some(({ power }) => power?.state === 'waking' && power.cause !== 'lost')

export const unitNotPlaced: AlertRule = {
  name: 'JangadaUnitNotPlaced',
  severity: 'warning',
  forMs: 60_000,
  plural: 'units are not placed',
  command: 'jangada units',
  *problems(facts) {
    const isOutdated = isCapacityBooting(facts)
    for (const { unit, reason, boundTo: causedBy } of facts.unplacedUnits) {
      const summary = `${unit} is not placed`
      const description = `${unit} needs a machine, but ${reason}. Next: jangada why ${unit}`
      yield { subject: unit, unit, summary, description, causedBy, isOutdated }
    }
  },
}

export const rolloutStalled: AlertRule = {
  name: 'JangadaRolloutStalled',
  severity: 'warning',
  forMs: 0,
  plural: 'services make no progress',
  command: 'jangada status',
  *problems(facts) {
    for (const status of facts.services) {
      const { service } = status
      const cause = isStalled(status) ? firstCauseOf(service, facts) : undefined
      yield (
        cause && {
          subject: service,
          unit: service,
          summary: `${service} makes no progress`,
          description: `${service} has passed its progress deadline: ${cause.text}. Next: ${cause.next}`,
        }
      )
    }
  },
}
