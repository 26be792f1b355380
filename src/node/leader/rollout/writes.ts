/** Turns the step of a service into guarded writes, and packs the writes of several services into transactions. */
import { sameJson } from '../../../base/encoding/same-json.ts'
import type { Rows } from '../../../base/units/unit-table.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { ServiceStatus } from '../../../core/records/schemas/service.ts'
import type { Step } from '../../../core/rollout/next-step.ts'
import type { ServiceSituation, UnitSituation } from '../../../core/rollout/types.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { type EventWriter, putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { projectsOf, unusedRevisions } from './situations.ts'

export interface Writes {
  readonly service: string
  readonly compare: readonly Compare[]
  readonly then: readonly Operation[]
}

/** Both are below the limits of the store. */
const operationsMax = 400
const bytesMax = 400_000

const remove = (key: string): Operation => ({ kind: 'delete', key })
const hasRevision = (key: string, to: number): Compare => ({
  target: 'modRevision',
  key,
  is: '=',
  to,
})

/** The status comes last, because it says that the writes before it were made. */
export function writesOf(
  writer: EventWriter,
  model: ClusterModel,
  service: ServiceSituation,
  units: Rows<UnitSituation>,
  { writes, status, stopsFirst }: Step,
): readonly Writes[] {
  const { name, record, observed } = service
  const serviceKey = keyspace.services.key(name)
  const guarded = (compare: readonly Compare[], ...then: Operation[]): Writes[] =>
    then.length === 0
      ? []
      : [{ service: name, compare: [hasRevision(serviceKey, observed), ...compare], then }]
  const ofUnits = writes.flatMap(({ name: unit, record: next, forgetsCrashes }) =>
    guarded(
      [hasRevision(keyspace.units.key(unit), units.of(unit)[0]?.modRevision ?? 0)],
      next === undefined ? remove(keyspace.units.key(unit)) : keyspace.units.put(next, unit),
      ...(forgetsCrashes ? [remove(keyspace.crashes.key(unit))] : []),
    ),
  )
  const last = statusOperations(writer, service, status && withDigest(model, service, status))
  if (stopsFirst !== undefined) {
    const message = `${name} has start-first, but stops first, because the settings of its network change`
    last.push(
      putEvent(writer, {
        kind: 'service.interrupted',
        severity: 'warning',
        message,
        unit: stopsFirst,
      }),
    )
  }
  if (status === undefined && record?.kind === 'counted') last.push(remove(serviceKey))
  if (record?.kind === 'named' && record.rollback !== undefined) {
    const { rollback: _rollback, ...rest } = record
    last.push(keyspace.services.put(rest, name))
  }
  const all = [...ofUnits, ...guarded([], ...last)]
  if (all.length > 0) return all
  // A client that makes a unit point to a revision outside the history writes that revision again, which fails this guard.
  const projects = projectsOf(model, name).map((each) => unchanged(each.key, each))
  return unusedRevisions(model, name, units).flatMap((id) => {
    const key = keyspace.revisions.key(name, id)
    return guarded([unchanged(key, model.revisions.items.get(key)), ...projects], remove(key))
  })
}

/** Adds the digest of the service's current revision to its status. */
function withDigest(
  model: Pick<ClusterModel, 'revisions'>,
  { name, record }: ServiceSituation,
  status: ServiceStatus,
): ServiceStatus {
  const current = record?.kind === 'counted' ? record.target : record?.history.at(-1)?.version
  const image = current && model.revisions.get(name, current.revision)?.value.image
  return image === undefined ? status : { ...status, registryDigest: image.digest }
}

function statusOperations(
  writer: EventWriter,
  { name, status: previous }: ServiceSituation,
  status: ServiceStatus | undefined,
): Operation[] {
  if (sameJson(status, previous)) return []
  if (status === undefined) return [remove(keyspace.serviceStatuses.key(name))]
  const put = keyspace.serviceStatuses.put(status, name)
  if (status.phase !== 'paused' || previous?.phase === 'paused') return [put]
  const { unit = name, reason } = status.waitsFor ?? {}
  const message = `the update of ${name} has paused at ${unit}: ${reason}. Next: jangada status ${unit}`
  return [put, putEvent(writer, { kind: 'service.paused', severity: 'warning', message, unit })]
}

/** Leaves out the writes of the services that the caller has added to `failed` meanwhile. */
export function* inTransactions(
  all: readonly Writes[],
  failed: ReadonlySet<string>,
): Generator<readonly Writes[]> {
  let batch: Writes[] = []
  let operations = 0
  let bytes = 0
  for (const writes of all) {
    if (failed.has(writes.service)) continue
    batch.push(writes)
    operations += Math.max(writes.compare.length, writes.then.length)
    for (const each of writes.then) bytes += each.kind === 'put' ? each.value.length : 0
    if (operations < operationsMax && bytes < bytesMax) continue
    yield batch
    batch = []
    operations = 0
    bytes = 0
  }
  if (batch.length > 0) yield batch
}
