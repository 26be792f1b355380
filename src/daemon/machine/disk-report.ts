/** The report of `jangada-disk.service` about the disks of this machine. */
import { utf8 } from '../../base/encoding/bytes.ts'
import type { DiskRecord } from '../../core/records/schemas/machine.ts'
import { directoryDisk } from '../../platform/files/disk.ts'
import { readTextIfExists } from '../../platform/files/file-tree.ts'
import { replaceFile } from '../../ports/files/disk.ts'
import type { DiskReport } from './disk-setup.ts'

export const runtimeDirectory = '/run/jangada'
const reportName = 'disk-report.json'

export const writeDiskReport = (report: DiskReport): Promise<void> =>
  replaceFile(directoryDisk(runtimeDirectory), reportName, utf8(JSON.stringify(report)))

/** Undefined on machines that do not run the system image, and on machines without a disk. */
export async function readDiskReport(): Promise<DiskReport | undefined> {
  const text = await readTextIfExists(`${runtimeDirectory}/${reportName}`)
  // The content needs no validation, because only root can write this file.
  return text === undefined ? undefined : (JSON.parse(text) as DiskReport)
}

export const readDisks = async (): Promise<{ readonly disks?: DiskRecord[] }> => {
  const disks = (await readDiskReport())?.disks ?? []
  return disks.length === 0 ? {} : { disks: [...disks] }
}
