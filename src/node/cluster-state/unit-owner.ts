/** Finds the project that owns a unit. Its name does not tell: `shop-admin-web` may belong to `shop` or `shop-admin`. */
import { serviceOf } from '../../base/units/services.ts'
import { jobs, services } from '../../core/records/keyspace.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'

/**
 * The project of the unit's service, or of the schedule that has started it. The containers of `compose run` and
 * `compose job` have neither, so their `Project=` counts. A limited token can write only its own project there.
 */
export async function readProjectOfUnit(
  store: RecordReader,
  unit: {
    readonly name: string
    readonly job?: string | undefined
    readonly project?: string | undefined
  },
): Promise<string | undefined> {
  if (unit.job !== undefined)
    return (await readLocalRecord(store, jobs, unit.job))?.value.project ?? unit.project
  const service = (await readLocalRecord(store, services, serviceOf(unit.name)))?.value
  return service?.kind === 'counted' ? service.project : unit.project
}
