/** `hardware.json`: the hardware that the state directory belongs to. */
import * as Type from 'typebox'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import type { MachineId } from '../../base/ids.ts'
import { type HardwareFacts, mayOwnDisk } from '../../base/machines/identity.ts'
import { uuidOfMachineId } from '../../core/trust/machine-id.ts'
import { type Disk, DiskError, replaceFile } from '../../ports/files/disk.ts'

const hardwarePath = 'hardware.json'
const macsMax = 64
const hardwareSchema = Type.Object({
  v: Type.Literal(1),
  uuid: Type.Union([Type.String(), Type.Null()]),
  serial: Type.Optional(Type.String()),
  macs: Type.Array(Type.String(), { maxItems: macsMax }),
})
const isHardwareFile = schemaGuard(hardwareSchema)

/** Records that the state directory belongs to this hardware. */
export async function writeHardware(
  disk: Disk,
  { uuid, serial, macs }: HardwareFacts,
): Promise<void> {
  const hardware = { v: 1, uuid: uuid ?? null, serial, macs: macs.slice(0, macsMax) }
  await replaceFile(disk, hardwarePath, utf8(`${JSON.stringify(hardware, undefined, 2)}\n`))
}

/**
 * Rejects with JGD_OTHER_HARDWARE when the state directory was copied or moved here from another machine.
 * Otherwise adds the current hardware to the file, so that the machine is still recognized as its parts are replaced
 * one by one.
 */
export async function checkAndRecordHardware(
  disk: Disk,
  machineId: MachineId,
  current: HardwareFacts,
): Promise<void> {
  const recorded = await checkHardware(disk, machineId, current)
  const merged = mergeHardware(current, recorded)
  if (JSON.stringify(recorded) === JSON.stringify(merged)) return
  try {
    await writeHardware(disk, merged)
  } catch (error) {
    // A node must start on a full or read-only disk. A later start records the hardware.
    if (!(error instanceof DiskError)) throw error
  }
}

/** Resolves to the recorded hardware, if there is any. Rejects like `checkAndRecordHardware`. Writes nothing. */
export async function checkHardware(
  disk: Disk,
  machineId: MachineId,
  current: HardwareFacts,
): Promise<HardwareFacts | undefined> {
  const recorded = await readHardware(disk)
  const expected = recorded ?? { uuid: uuidOfMachineId(machineId), macs: [] }
  if (!mayOwnDisk(expected, current)) {
    throw new JangadaError(
      'JGD_OTHER_HARDWARE',
      `this state directory belongs to machine ${machineId} and was created on other hardware: ${describe(expected)}. This machine has ${describe(current)}`,
      {
        hint: 'if the directory is a copy, empty it and join this machine again. If the disk was moved and the other machine stays off, or if the mainboard was replaced: jangada machine accept-hardware',
      },
    )
  }
  return recorded
}

/**
 * Keeps recorded hardware even if it is missing now, because its driver may load after the agent starts. The main card
 * stays too: before the network is up, a card that other machines also have may rank first.
 */
function mergeHardware(current: HardwareFacts, recorded: HardwareFacts | undefined): HardwareFacts {
  const { uuid, serial, macs = [] } = recorded ?? {}
  return {
    uuid: current.uuid ?? uuid,
    serial: current.serial ?? serial,
    macs: [...new Set([...macs.slice(0, 1), ...current.macs, ...macs])].slice(0, macsMax),
  }
}

async function readHardware(disk: Disk): Promise<HardwareFacts | undefined> {
  if (!(await disk.exists(hardwarePath))) return undefined
  try {
    const value: unknown = JSON.parse(fromUtf8(await disk.readFile(hardwarePath)))
    if (!isHardwareFile(value)) return undefined
    return { uuid: value.uuid ?? undefined, serial: value.serial, macs: value.macs }
  } catch {
    // A damaged file counts as missing: `checkAndRecordHardware` then compares the hardware with the
    // machine's id, and writes the file again.
    return undefined
  }
}

const describe = ({ uuid, serial, macs }: HardwareFacts): string =>
  `UUID ${uuid ?? 'unknown'}, serial number ${serial ?? 'unknown'}, network cards ${macs.join(' ') || 'unknown'}`
