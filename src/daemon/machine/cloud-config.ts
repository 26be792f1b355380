/**
 * On machines that run the system image, applies the cloud-config from the machine's boot profile (its boot settings).
 * The node receives the cloud-config when the machine is admitted, and keeps it in the state directory in case the
 * cluster is unreachable at a later boot. cloud-init applies it at most once per boot.
 */
import { utf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { runCommand } from '../../platform/commands.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import { kernelArgument } from './machine.ts'

/** A file in the state directory. `systemd/image/apply-cloud-config` reads it. */
const storedFile = 'cloud-config'
const unit = 'jangada-cloud-config.service'
/** The node waits at most this long, and then starts even if a cloud-config command is still running. */
const applyMsMax = 60_000

/**
 * Stores `text` for the next start. Undefined means that the profile has no cloud-config: the stored one is deleted.
 */
export async function storeCloudConfig(disk: Disk, text: string | undefined): Promise<void> {
  if (text !== undefined) return replaceFile(disk, storedFile, utf8(text))
  if (!(await disk.exists(storedFile))) return
  await disk.remove(storedFile)
  await disk.syncDirectory('')
}

/** Never rejects. Does nothing on a machine that does not run the system image. */
export async function applyCloudConfig(disk: Disk, log: Log): Promise<void> {
  try {
    const isSystemImage = (await kernelArgument('sha256')) !== undefined
    if (!isSystemImage || !(await disk.exists(storedFile))) return
    // systemd does nothing if the unit has already run since the machine started.
    await runCommand('systemctl', ['start', unit], { timeoutMs: applyMsMax })
  } catch (error) {
    log.warn('the cloud-config of this machine has failed, or still runs', {
      cause: describeError(error),
      next: `journalctl -u ${unit}`,
    })
  }
}
