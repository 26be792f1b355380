/** Waits until all is ready after a round, and acts as an operator who does only what `jangada status` says. */
import { setTimeout as sleep } from 'node:timers/promises'
import { containersOn, isRunning, statusOf } from '../../rack/demo/view.ts'
import type { VolumesResponse } from '../../src/node/api/response-schemas.ts'
import type { OperationRow } from '../../src/node/api/status/operations.ts'
import { clusterHosts } from '../long/machines/https-site.ts'
import { alertsOf } from './checker.ts'
import { entriesOf } from './history.ts'
import type { Site } from './site.ts'

/** The time is counted in checks, which take longer on a busy computer. */
const checkEveryMs = 2000
const checksPerAdvice = 20

const wantedUnits = ['jangada-proxy', 'jangada-proxy', 'shop-db', 'shop-web', 'shop-web']

/** Commands that tell more. */
const inquiries =
  /jangada (backup ls|cluster upgrade status|machine reboot$|volumes|(status|why|ps|machine show) [\w@.-]+)/gm
/** Commands that repair something, and give up neither data nor a machine. */
const remedies =
  /jangada (backup (run|verify)|cluster upgrade resume|machine reboot --resume|machine undrain \w+|compose rollback -p shop)/g

async function* clusterProblems(site: Site): AsyncIterable<string> {
  for (const host of clusterHosts)
    if ((await statusOf(site.rack, host)).stale !== false) yield `${host} has no quorum`
  const { members, machines, services, maintenance, backups } = await statusOf(site.rack, 'n1')
  if (members.filter(({ role }) => role === 'voter').length !== 3) yield 'a voter is missing'
  for (const { name, status } of machines) if (status !== 'ready') yield `${name} is ${status}`
  for (const { name, phase } of services) if (phase !== 'ready') yield `${name} is ${phase}`
  for (const name of ['reboot', 'upgrade'] as const)
    if ((maintenance[name] ?? 'done') !== 'done') yield `the ${name} is ${maintenance[name]}`
  if (backups.some(({ hasFailed }) => hasFailed)) yield 'a backup has failed'
  const { operations } = await site.get<{ operations: OperationRow[] }>('/v1/operations')
  for (const { title } of operations) yield `${title} is not complete`
}

async function* shopProblems(site: Site, sinceMs: number): AsyncIterable<string> {
  const { volumes } = await site.get<VolumesResponse>('/v1/volumes')
  const standbys = volumes[0]?.copies?.standbys ?? []
  if (!standbys.some(({ isReady, takenMs = 0 }) => isReady && takenMs > sinceMs))
    yield 'the volume has no new copy'
  const running = (await containersOn(site.rack, clusterHosts)).filter(isRunning)
  const units = running.map(({ unit }) => unit).toSorted()
  if (units.map((unit) => unit.split('@')[0]).join() !== wantedUnits.join())
    yield `the engines run ${units.join(', ')}`
  const recent = site.history().filter(({ atMs }) => atMs > sinceMs)
  const lastWrites = entriesOf(recent, 'write').slice(-10)
  if (lastWrites.filter(({ error }) => error === undefined).length < 10) yield 'requests fail'
  if (entriesOf(recent, 'commit').length === 0) yield 'no witness sees the database'
}

/** These two rules go on for ten minutes, after a failover and after a machine has flapped. */
export const openAlerts = (site: Site): string[] =>
  alertsOf(site.history())
    .filter(({ resolvedMs }) => resolvedMs === Infinity)
    .filter(({ rule }) => rule !== 'JangadaVolumeFailedOver' && rule !== 'JangadaMachineLost')
    .map(({ rule }) => `${rule} is not resolved`)

async function findProblems(site: Site, sinceMs: number): Promise<string[]> {
  try {
    const problems = []
    for await (const problem of clusterProblems(site)) problems.push(problem)
    for await (const problem of shopProblems(site, sinceMs)) problems.push(problem)
    return problems
  } catch (error) {
    return [String(error)]
  }
}

/** A remedy must work at the first try, so `tried` ones are not repeated. */
async function followAdvice(site: Site, tried: Set<string>): Promise<void> {
  const { output } = await site.attempt('n1', 'jangada status')
  let advice = /^problems:\n( .*\n)+/m.exec(output)?.[0] ?? ''
  for (const inquiry of new Set(advice.match(inquiries)))
    advice += (await site.attempt('n1', inquiry)).output
  const remedy = advice.match(remedies)?.find((each) => !tried.has(each))
  if (remedy === undefined) return
  tried.add(remedy)
  const result = await site.attempt(
    'n1',
    remedy,
    remedy === 'jangada backup run' ? 'backup' : remedy,
  )
  // After two failed deployments, a rollback names the revision that the operator must choose.
  const choice = /^next: .*(jangada compose .*--to \d+)/m.exec(result.output)?.[1]
  if (choice !== undefined) await site.attempt('n1', choice)
}

export interface RecoveryOptions {
  readonly checksMax?: number
  readonly moreProblems?: (site: Site) => string[]
}

/** Resolves with the problems that remain. */
export async function recover(
  site: Site,
  { checksMax = 180, moreProblems = () => [] }: RecoveryOptions = {},
): Promise<string[]> {
  const sinceMs = Date.now()
  const tried = new Set<string>()
  for (let checks = 1; ; checks += 1) {
    await sleep(checkEveryMs)
    const problems = [...(await findProblems(site, sinceMs)), ...moreProblems(site)]
    if (problems.length === 0 || checks === checksMax) return problems
    if (checks % checksPerAdvice !== 0) continue
    site.record({ kind: 'note', text: `not ready: ${problems.join('; ')}` })
    await followAdvice(site, tried)
  }
}
