/** Lists the devices that the container engine can pass to containers. */
import { readdir } from 'node:fs/promises'
import path from 'node:path'
import { isReportedDevice } from '../../base/machines/devices.ts'

/** Reads the `/dev` of process 1, because systemd gives the node a nearly empty one (`PrivateDevices=`). */
export async function readDevices(root: string): Promise<readonly string[]> {
  const found: string[] = []
  const directories = ['/dev']
  for (const directory of directories) {
    const entries = await readdir(path.join(root, 'proc/1/root', directory), {
      withFileTypes: true,
    }).catch((error: NodeJS.ErrnoException) => {
      // udev removes a directory together with its last device.
      if (error.code === 'ENOENT' && directory !== '/dev') return []
      throw error
    })
    for (const entry of entries) {
      const device = `${directory}/${entry.name}`
      if (!isReportedDevice(device)) continue
      found.push(device)
      if (entry.isDirectory()) directories.push(device)
    }
  }
  return found.toSorted()
}
