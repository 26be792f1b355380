/** Implements `ports/AccessLogFiles` with a directory. */
import { appendFile, chmod, chown, mkdir, open, rename, rm, stat, symlink } from 'node:fs/promises'
import path from 'node:path'
import type { AccessLogFile, AccessLogFiles } from '../../ports/files/access-log-files.ts'
import { namesIn } from './file-tree.ts'
import { ifMissing } from './missing.ts'

/** Only root may enter `parent`, so other programs of the proxy's user reach no file. */
export function directoryAccessLogFiles(parent: string): AccessLogFiles {
  const directory = path.join(parent, 'files')
  const pathOf = (name: number | string): string => path.join(directory, String(name))
  return {
    directory,
    list: async () => {
      const numbers = (await namesIn(directory)).map(Number).filter(Number.isInteger)
      const files: AccessLogFile[] = []
      // The newest comes first: if its size includes a line, the other sizes include all earlier lines.
      for (const number of numbers.toSorted((a, b) => b - a)) {
        const found = await stat(pathOf(number)).catch(ifMissing)
        if (found !== undefined) files.unshift({ number, bytes: found.size })
      }
      return files
    },
    begin: async (number, { uid, link }) => {
      await mkdir(directory, { recursive: true, mode: 0o700 })
      await chmod(directory, 0o755)
      await appendFile(pathOf(number), '', { mode: 0o600 })
      await chown(pathOf(number), uid, -1)
      const draft = pathOf(`${link}.new`)
      await rm(draft, { force: true })
      await symlink(String(number), draft)
      await rename(draft, pathOf(link))
    },
    read: async (number, offset, length) => {
      const file = await open(pathOf(number)).catch(ifMissing)
      if (file === undefined) return new Uint8Array()
      try {
        const { buffer, bytesRead } = await file.read(new Uint8Array(length), 0, length, offset)
        return buffer.subarray(0, bytesRead)
      } finally {
        await file.close()
      }
    },
    remove: (number) => rm(pathOf(number), { force: true }),
  }
}
