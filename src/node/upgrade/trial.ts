/**
 * The file `upgrade.json` in the state directory records the last replacement of this machine's binary. The new binary
 * is on trial until it has proved to work. The node writes the file before the replacement, and again when the trial
 * succeeds. A separate process watches the trial. If the trial takes too long, that process restores the previous
 * binary and records the rollback in this file.
 */
import * as Type from 'typebox'
import { parseJson } from '../../base/encoding/parse-json.ts'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'

const trialPath = 'upgrade.json'

/**
 * The node must work within this time after its binary was replaced. The cluster waits longer for the machine
 * (`upgradeSilenceMs`), so its units do not move if the previous binary has to be restarted.
 */
export const trialMs = 40_000
/** The time for which the cluster waits for a machine that replaces its binary. */
export const upgradeSilenceMs = 60_000

const trialSchema = Type.Object({
  v: Type.Literal(1),
  /** The digest of the new binary. */
  sha256: Type.String(),
  /** `attempt` of the upgrade's record. */
  attempt: Type.Integer(),
  state: Type.Union([
    Type.Literal('trial'),
    /** The new binary works: the node has read from the cluster's store. */
    Type.Literal('confirmed'),
    /** The new binary did not work, and the machine runs the earlier one again. */
    Type.Literal('returned'),
  ]),
  /** The boot id of the kernel when the trial began. The process that watches the trial does not survive a reboot. */
  bootId: Type.String(),
})
export type Trial = Type.Static<typeof trialSchema>

const isTrial = schemaGuard(trialSchema)

/** Undefined before the first replacement, and when the file is damaged. */
export async function readTrial(disk: Disk): Promise<Trial | undefined> {
  if (!(await disk.exists(trialPath))) return undefined
  const value = parseJson(fromUtf8(await disk.readFile(trialPath)))
  return isTrial(value) ? value : undefined
}

export const writeTrial = (disk: Disk, trial: Trial): Promise<void> =>
  replaceFile(disk, trialPath, utf8(`${JSON.stringify(trial, undefined, 2)}\n`))
