/** Reads the facts that decide whether a machine may be switched off, from this node's copy of the store. */
import type { PowerFacts } from '../../core/power/stays-on.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { MachineRecord, UnitRecord } from '../../core/records/schemas.ts'
import { needsApprovalAfterReboot } from '../../core/trust/admission.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { findUnitVolume } from '../leader/upgrade-machines.ts'

/** See `PowerFacts.unit`. Reads little, so it suits a first check of many machines. */
export async function findUnitOn(store: RecordReader, id: string): Promise<string | undefined> {
  for (const { value } of await listRecords(store, keyspace.placements, 'local', { under: [id] })) {
    const unit = (await readLocalRecord(store, keyspace.units, value.unit))?.value
    if (unit === undefined || keepsMachineOn(unit)) return value.unit
  }
  const [leaving] = await listRecords(store, keyspace.leavingUnits, 'local', { under: [id] })
  return leaving?.value.unit
}

const keepsMachineOn = (unit: UnitRecord): boolean =>
  unit.ended === undefined && !unitFileOf(unit).isGlobal

/** `store` should be a `slicedReader`: for a machine with volumes, all units are read. */
export async function readPowerFacts(
  store: RecordReader,
  machine: MachineRecord,
  machines: readonly MachineRecord[],
): Promise<PowerFacts> {
  const { id } = machine
  const members = await listRecords(store, keyspace.members, 'local')
  const admission = await readLocalRecord(store, keyspace.admissions, id)
  const settings = await readLocalRecord(store, keyspace.clusterSettings, 'cluster')
  const policy = settings?.value.admission ?? 'sticky'
  const upgrade = (await readLocalRecord(store, keyspace.upgrades, 'current'))?.value
  const upgraded = (await readLocalRecord(store, keyspace.upgradedMachines, id))?.value
  const volumes = (await listRecords(store, keyspace.volumes, 'local')).flatMap(({ value }) =>
    value.machine === id ? [value.name] : [],
  )
  return {
    machine,
    machines,
    isMember: members.some(({ value }) => value.machineId === id),
    upgrade,
    isUpgraded: upgraded !== undefined && upgraded.sha256 === upgrade?.to.sha256,
    needsApproval: needsApprovalAfterReboot(admission?.value, machine, policy),
    unit: await findUnitOn(store, id),
    volume: volumes[0] ?? (await findUnitVolume(store, id)),
    neededVolume: await findNeededVolume(store, volumes),
  }
}

async function findNeededVolume(
  store: RecordReader,
  volumes: readonly string[],
): Promise<string | undefined> {
  if (volumes.length === 0) return undefined
  for (const { value: unit } of await listRecords(store, keyspace.units, 'local')) {
    if (unit.desired === 'inactive' || !keepsMachineOn(unit)) continue
    const needed = unitFileOf(unit).needs.volumes?.find((name) => volumes.includes(name))
    if (needed !== undefined) return needed
  }
  return undefined
}
