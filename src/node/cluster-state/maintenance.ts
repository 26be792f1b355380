import type { Revision } from '../../base/ids.ts'
import { reboots, upgrades } from '../../core/records/keyspace.ts'
import type { Maintenance } from '../../core/upgrade/maintenance.ts'
import { listRecords } from './follow.ts'

export const readMaintenance = async (
  store: Parameters<typeof listRecords>[0],
  at: Revision,
): Promise<Maintenance> => ({
  reboot: (await listRecords(store, reboots, 'local', { at }))[0]?.value,
  upgrade: (await listRecords(store, upgrades, 'local', { at }))[0]?.value,
})
