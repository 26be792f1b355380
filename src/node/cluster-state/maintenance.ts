import type { Revision } from '../../base/ids.ts'
import type { PlannedReboot } from '../../base/machines/planned-reboot.ts'
import { reboots, upgrades } from '../../core/records/keyspace.ts'
import { type Maintenance, plannedRebootsOf } from '../../core/upgrade/maintenance.ts'
import { listRecords } from './follow.ts'
import type { Compare } from '../../core/store/types.ts'
import type { Upgrades } from '../../core/upgrade/upgrades.ts'
import { readLocalRecord, type RecordReader, unchanged } from './record-access.ts'

export const readMaintenance = async (
  store: Parameters<typeof listRecords>[0],
  at: Revision,
): Promise<Maintenance> => ({
  reboot: (await listRecords(store, reboots, 'local', { at }))[0]?.value,
  upgrades: (await listRecords(store, upgrades, 'local', { at })).map(({ value }) => value),
})

/** Reads this node's copy of the store. */
export const readUpgrades = async (store: RecordReader): Promise<Upgrades> =>
  (await listRecords(store, upgrades, 'local')).map(({ value }) => value)

/** `compare` also covers new records, because only a change of `current` adds one. */
export async function readUpgradesToChange(
  store: RecordReader,
): Promise<{ readonly all: Upgrades; readonly compare: readonly Compare[] }> {
  const stored = await listRecords(store, upgrades, 'linearizable')
  const compare = stored.map((each) => unchanged(each.key, each))
  if (stored.length === 0) compare.push(unchanged(upgrades.key('current'), undefined))
  return { all: stored.map(({ value }) => value), compare }
}

/** The machine that a rolling reboot or an upgrade has told to reboot. */
export async function readPlannedReboot(store: RecordReader): Promise<PlannedReboot | undefined> {
  const reboot = await readLocalRecord(store, reboots, 'current')
  return plannedRebootsOf({ reboot: reboot?.value, upgrades: await readUpgrades(store) })[0]
}
