/** Reads which boot profile (image, kernel arguments and console) applies to a machine. */
import { parseUuid } from '../../core/netboot/hardware.ts'
import {
  chooseProfile,
  type MachineToBoot,
  type Profile,
  type ProfileChoice,
  profileInForce,
} from '../../core/netboot/profiles/profile.ts'
import { admissions, labels, machines, profiles } from '../../core/records/keyspace.ts'
import type { ProfileRecord } from '../../core/records/schemas/boot.ts'
import { type MachineRecord, withOverrides } from '../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../core/records/schemas/trust.ts'
import { listRecords } from './follow.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'

/** The hardware identifiers that a machine reports. */
export type MachineHardware = Omit<MachineToBoot, 'labels'>

type Identifiers = NonNullable<AdmissionRecord['admittedHardware']>

/**
 * The hardware identifiers used to choose the profile of a joining machine. The identifiers that an operator admitted
 * take precedence over the ones that the machine reports now.
 */
export function hardwareOf(
  admission: Pick<AdmissionRecord, 'admittedHardware'> | undefined,
  reported: Identifiers,
): MachineHardware {
  const { macs, uuid, serial } = admission?.admittedHardware ?? reported
  return { macs, uuid: parseUuid(uuid), serial }
}

/** The profile of a machine that belongs to the cluster. */
export function profileOfAdmitted(
  records: readonly ProfileRecord[],
  admission: AdmissionRecord,
  { overrides = {} }: Pick<MachineRecord, 'overrides'>,
): Profile {
  const machine = { ...hardwareOf(admission, admission), labels: withOverrides({}, overrides) }
  return profileInForce(chooseProfile(records, machine))
}

/**
 * Reads this node's copy of the store, so that a machine boots without a quorum. Adds what the cluster knows of the
 * machine from earlier boots: its other network cards, its serial number and its labels. `ids` are the ids that
 * the machine may have, the most likely first.
 */
export async function readProfileOf(
  store: RecordReader,
  hardware: MachineHardware,
  ids: readonly string[],
): Promise<ProfileChoice> {
  const records = (await listRecords(store, profiles, 'local')).map(({ value }) => value)
  return chooseProfile(records, await withKnownFacts(store, hardware, ids))
}

async function withKnownFacts(
  store: RecordReader,
  hardware: MachineHardware,
  ids: readonly string[],
): Promise<MachineToBoot> {
  const { macs, uuid, serial } = hardware
  for (const id of ids) {
    const admission = (await readLocalRecord(store, admissions, id))?.value
    const { macs: admittedMacs = [] } = admission?.admittedHardware ?? admission ?? {}
    const machine = await readLocalRecord(store, machines, id)
    const labelSource = machine ?? (await readLocalRecord(store, labels, id))
    const { overrides = {} } = labelSource?.value ?? {}
    if (admission === undefined && labelSource === undefined) continue
    return {
      macs: [...new Set([...macs, ...admittedMacs])],
      uuid: uuid ?? parseUuid(admission?.uuid ?? ''),
      serial,
      labels: withOverrides({}, overrides),
    }
  }
  return { ...hardware, labels: {} }
}
