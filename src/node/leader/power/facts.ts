/** Reads the facts that decide whether a machine may be switched off, from this node's copy of the store. */
import type { PowerFacts } from '../../../core/power/stays-on.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { UnitRecord, VolumeRecord } from '../../../core/records/schemas/unit.ts'
import { needsApprovalAfterReboot } from '../../../core/trust/admission.ts'
import { hasTargetBinary } from '../../../core/upgrade/next-step.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import { noLongerNeedsMachine, unitFileOf } from '../../cluster-state/unit-files.ts'
import { findUnitVolume } from '../upgrade/machines.ts'
import { findJobThatNeeds } from './job-copies.ts'
import { readUnit } from '../../cluster-state/units.ts'
import { listUnits } from '../../cluster-state/units.ts'
import { holdsVolumes } from '../../../core/volumes/next-step.ts'
import { readUpgrades } from '../../cluster-state/maintenance.ts'

/**
 * Returns a unit that keeps the machine on, if there is one (`PowerFacts.unit`). It reads few records, so it is cheap
 * enough to run on many machines as a first check.
 */
export async function findUnitKeepingMachineOn(
  store: RecordReader,
  id: string,
): Promise<string | undefined> {
  for (const { value } of await listRecords(store, keyspace.placements, 'local', { under: [id] })) {
    const unit = (await readUnit(store, value.unit))?.value
    if (unit === undefined || keepsMachineOn(unit)) return value.unit
  }
  const [leaving] = await listRecords(store, keyspace.leavingUnits, 'local', { under: [id] })
  return leaving?.value.unit
}

const keepsMachineOn = (unit: UnitRecord): boolean =>
  !noLongerNeedsMachine(unit) && !unitFileOf(unit).isGlobal

/** Caches the lists of all volumes and all units, so create a new reader for each request or controller pass. */
export class PowerFactsReader {
  readonly #store: RecordReader
  #volumes: Promise<readonly VolumeRecord[]> | undefined
  #copies: Promise<ReadonlyMap<string, string | undefined>> | undefined
  #usedVolumes: Promise<ReadonlySet<string>> | undefined

  /** `store` should be a `timeSlicedReader`, so that long lists do not block the event loop. */
  constructor(store: RecordReader) {
    this.#store = store
  }

  async readWithoutVolumes(machine: MachineRecord): Promise<PowerFacts> {
    const store = this.#store
    const { id } = machine
    const members = await listRecords(store, keyspace.members, 'local')
    const memberMachines = members.map(({ value }) => value.machineId)
    const admission = await readLocalRecord(store, keyspace.admissions, id)
    const settings = await readLocalRecord(store, keyspace.clusterSettings, 'cluster')
    const policy = settings?.value.admission ?? 'sticky'
    const upgraded = (await readLocalRecord(store, keyspace.upgradedMachines, id))?.value
    return {
      machine,
      isMember: memberMachines.includes(id),
      job: await findJobThatNeeds(store, machine, memberMachines),
      upgrades: (await readUpgrades(store)).map((upgrade) => ({
        ...upgrade,
        isUpgraded: hasTargetBinary(upgrade, machine, upgraded),
      })),
      needsApproval: needsApprovalAfterReboot(admission?.value, machine, policy),
      unit: await findUnitKeepingMachineOn(store, id),
    }
  }

  async readWithVolumes(machine: MachineRecord): Promise<PowerFacts> {
    const store = this.#store
    this.#copies ??= readCopies(store)
    const copiedVolume = (await this.#copies).get(machine.id)
    const facts = { ...(await this.readWithoutVolumes(machine)), copiedVolume }
    this.#volumes ??= readVolumes(store)
    const volumes = await this.#volumes
    const names = volumes.filter((each) => each.machine === machine.id).map(({ name }) => name)
    if (names.length === 0) return { ...facts, volume: await findUnitVolume(store, machine.id) }
    this.#usedVolumes ??= readUsedVolumes(store)
    const used = await this.#usedVolumes
    return { ...facts, volume: names[0], usedVolume: names.find((name) => used.has(name)) }
  }
}

const readVolumes = async (store: RecordReader): Promise<readonly VolumeRecord[]> =>
  (await listRecords(store, keyspace.volumes, 'local')).map(({ value }) => value)

/** By machine: a volume that it sends or receives, for a set or an operation. */
async function readCopies(store: RecordReader) {
  const copies = new Map<string, string | undefined>()
  for (const { value } of await listRecords(store, keyspace.volumeSets, 'local'))
    for (const id of [value.owner, ...value.standbys]) copies.set(id, value.volumes[0])
  for (const { value } of await listRecords(store, keyspace.volumeOperations, 'local'))
    if (holdsVolumes(value.phase) || value.phase === 'ready')
      for (const id of [value.from, value.to]) copies.set(id, value.volumes[0])
  return copies
}

async function readUsedVolumes(store: RecordReader): Promise<ReadonlySet<string>> {
  const units = (await listUnits(store)).map(({ value }) => value)
  const wanted = units.filter((unit) => unit.desired !== 'inactive' && keepsMachineOn(unit))
  return new Set(wanted.flatMap((unit) => unitFileOf(unit).needs.volumes ?? []))
}
