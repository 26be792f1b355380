/** What `jangada status` says about services. It only words the leader's status of each service. */
import { isStalled, isStuck, shownPhase, waitTexts } from '../../../base/units/services.ts'
import { sumOf } from '../../../base/collections/sum.ts'
import { listNames } from '../../../base/text/text.ts'
import type { MachineRow } from '../../../node/api/response-schemas.ts'
import type { ServiceRow } from '../../../node/api/services/response-schemas.ts'
import { agoText } from '../format.ts'

/** A restart after a crash is mentioned for this long. */
const recentRestartMs = 300_000

/** The rows `services` and `units` of the summary. */
export function serviceCounts(services: readonly ServiceRow[]): string[][] {
  const countOf = (wanted: string): number =>
    services.filter((service) => shownPhase(service) === wanted).length
  const others = ['progressing', 'paused', 'blocked', 'scheduled', 'stopped'].flatMap((phase) =>
    countOf(phase) === 0 ? [] : `, ${countOf(phase)} ${phase}`,
  )
  const total = (name: keyof ServiceRow['counts']): number =>
    sumOf(services, ({ counts }) => counts[name] ?? 0)
  const completed = total('completed') === 0 ? '' : ` (${total('completed')} completed)`
  return [
    ['services', `${countOf('ready')} of ${services.length} ready${others.join('')}`],
    ['units', `${total('ready')} of ${total('wanted')} ready${completed}`],
  ]
}

export const serviceProblems = (services: readonly ServiceRow[], nowMs: number): string[] =>
  services
    .filter((service) => isStuck(service) || isStalled(service))
    .flatMap((service) => [
      stateText(service, nowMs),
      ...(service.waitsFor?.isOldServing ? ['  the old container still serves'] : []),
      `  next: ${nextStepOf(service)}`,
    ])

export const servicesInProgress = (services: readonly ServiceRow[], nowMs: number): string[] =>
  services
    .filter((service) => service.phase === 'progressing' && !isStalled(service))
    .map((service) => stateText(service, nowMs))

/** `web@.service is paused, 2 of 3 ready, 1 updated: web@1.service has failed: exit code 1` */
function stateText(service: ServiceRow, nowMs: number): string {
  const { name, phase, counts, waitsFor, progress } = service
  const state = isStalled(service) ? 'makes no progress' : `is ${phase}`
  const since = progress ? ` (began ${agoText(progress.sinceMs, nowMs)})` : ''
  const updated = counts.updated < counts.wanted ? `, ${counts.updated} updated` : ''
  return [
    `${name} ${state}${since}, ${counts.ready} of ${counts.wanted} ready${updated}`,
    waitsFor && `${waitsFor.unit === name ? 'it' : waitsFor.unit} ${waitTexts[waitsFor.kind]}`,
    waitsFor?.reason,
  ]
    .filter(Boolean)
    .join(': ')
}

function nextStepOf({ name, project, phase, waitsFor }: ServiceRow): string {
  if (waitsFor?.isMachineFault) return 'the fault is on its machine: jangada doctor'
  let look = `jangada ps ${name}`
  if (waitsFor?.unit !== undefined) {
    const command = waitsFor.kind === 'machine' ? 'why' : 'status'
    look =
      waitsFor.kind === 'dependency' && phase !== 'progressing'
        ? 'start the dependency; "jangada ps --all" lists it'
        : `jangada ${command} ${waitsFor.awaited ?? waitsFor.unit}`
  }
  if (phase !== 'paused') return look
  const back = project === undefined ? `service rollback ${name}` : `compose rollback -p ${project}`
  return `${look}; to go back: jangada ${back}`
}

/** Services that are ready now, but have just crashed, or depend on one machine although the cluster has another. */
export function serviceWarnings(
  services: readonly ServiceRow[],
  machines: readonly MachineRow[],
  nowMs: number,
): string[] {
  const ready = services.filter(({ phase }) => phase === 'ready')
  const restarts = ready.flatMap(({ lastRestart: last }) =>
    last === undefined || nowMs - last.atMs > recentRestartMs
      ? []
      : [
          `${last.unit} has failed, and was restarted ${agoText(last.atMs, nowMs)}`,
          `  next: jangada logs --previous ${last.unit}`,
        ],
  )
  const byMachine = Map.groupBy(ready, ({ onlyMachine }) => onlyMachine)
  const usable = machines.filter(({ status }) => status === 'ready')
  const piledUp = (usable.length < 2 ? [] : usable).flatMap(({ id, name }) => {
    const names = byMachine.get(id)?.map((service) => service.name)
    if (names === undefined) return []
    return `${listNames(names)} would not survive the loss of ${name}, which runs all replicas`
  })
  const spread =
    '  next: jangada unit rebalance; "jangada why UNIT" says what ties a unit to its machine'
  return [...restarts, ...piledUp, ...(piledUp.length === 0 ? [] : [spread])]
}
