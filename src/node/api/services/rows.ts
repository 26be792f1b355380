/** Turns the records of services into the rows of responses. */
import type { Revision } from '../../../base/ids.ts'
import { services, serviceStatuses } from '../../../core/records/keyspace.ts'
import type { RecordKind, Stored } from '../../../core/records/record.ts'
import type {
  HistoryEntry,
  Outcome,
  Service,
  ServiceStatus,
} from '../../../core/records/schemas/service.ts'
import { listRecords, listByPrefixes } from '../../cluster-state/follow.ts'
import type { RecordReader } from '../../cluster-state/record-access.ts'
import type { HistoryRow, ServiceRow } from './response-schemas.ts'
import type { VisibleRecords } from '../../workloads/permissions.ts'
import { withoutInstance } from '../../../base/text/prefixes.ts'

const noUnits = { wanted: 0, updated: 0, ready: 0 }

/** A status that is older than the service's record counts as `progressing`, so a client never sees an earlier verdict. */
export function serviceRow(
  name: string,
  service: Stored<Service> | undefined,
  status: ServiceStatus | undefined,
): ServiceRow {
  const project = service?.value.kind === 'counted' && { project: service.value.project }
  const { counts = noUnits, waitsFor, onlyMachine, lastRestart, registryDigest } = status ?? {}
  if (status === undefined && !project) return { name, phase: 'stopped', counts }
  if (status?.observed !== (service?.modRevision ?? 0))
    return { name, ...project, phase: 'progressing', counts }
  return {
    name,
    ...project,
    phase: status.phase,
    counts,
    ...(waitsFor && { waitsFor }),
    ...(status.progress && { progress: status.progress }),
    ...(registryDigest !== undefined && { registryDigest }),
    ...(onlyMachine !== undefined && { onlyMachine }),
    ...(lastRestart && { lastRestart }),
  }
}

/** The row for anonymous callers, and for the scope `monitor`. A reason may quote the output of a container. */
export const publicServiceRow = ({ registryDigest: _digest, ...row }: ServiceRow): ServiceRow =>
  row.waitsFor === undefined ? row : { ...row, waitsFor: { ...row.waitsFor, reason: '' } }

/** The rows that a limited caller may see, without the names of other units. */
export const visibleServiceRows = (
  rows: readonly ServiceRow[],
  { isVisible, redactOthers }: Pick<VisibleRecords, 'isVisible' | 'redactOthers'>,
): ServiceRow[] =>
  rows
    .filter(({ name }) => isVisible(name))
    .map(({ waitsFor, lastRestart, ...row }) => ({
      ...row,
      ...(waitsFor &&
        isVisible(waitsFor.unit) && {
          waitsFor: { ...waitsFor, reason: redactOthers(waitsFor.reason) },
        }),
      ...(lastRestart && isVisible(lastRestart.unit) && { lastRestart }),
    }))

/** Sorted by name. A template without instances has no row. */
export async function readServiceRows(
  store: RecordReader,
  revision?: Revision,
  unitPrefixes: readonly string[] = [''],
): Promise<readonly ServiceRow[]> {
  const at = revision ?? (await store.range({ key: services.prefix }, 'local')).revision
  const read = <T>(kind: RecordKind<T, readonly string[]>) =>
    listByPrefixes(unitPrefixes.map(withoutInstance), (prefix) =>
      listRecords(store, kind, 'local', { at, prefix }),
    )
  const records = new Map((await read<Service>(services)).map((each) => [each.value.name, each]))
  const statuses = new Map(
    (await read<ServiceStatus>(serviceStatuses)).map(({ value }) => [value.service, value]),
  )
  const counted = records
    .values()
    .flatMap(({ value }) => (value.kind === 'counted' ? [value.name] : []))
  return [...new Set([...statuses.keys(), ...counted])]
    .toSorted()
    .map((name) => serviceRow(name, records.get(name), statuses.get(name)))
}

/** `current` is the outcome of the entry if it is the last one. */
export function historyRow(entry: HistoryEntry, current: Outcome): HistoryRow {
  const { number, createdMs, author, cause, restores, failure, outcome = current } = entry
  return {
    number,
    createdMs,
    cause,
    outcome,
    ...(author && { author }),
    ...(restores !== undefined && { restores }),
    ...(failure && { rollbackCause: `${failure.unit} has failed: ${failure.reason}` }),
  }
}
