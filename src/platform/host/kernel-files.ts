/** Reads the small text files in `/proc` and `/sys`. A node reads dozens of them every few seconds. */
import { closeSync, openSync, read } from 'node:fs'
import { promisify } from 'node:util'

const readPiece = promisify(read)
const pieceBytes = 4096

/**
 * A cheaper `readFile`. These files report no size, so `readFile` would allocate 64 KiB for each. It would also use
 * the thread pool five times. Here only the reads are asynchronous. They are the only slow steps, because the kernel
 * generates the text during a read.
 */
export async function readKernelFile(file: string): Promise<string> {
  const descriptor = openSync(file, 'r')
  try {
    const pieces: Buffer[] = []
    for (;;) {
      const buffer = Buffer.allocUnsafe(pieceBytes)
      const { bytesRead } = await readPiece(descriptor, buffer, 0, pieceBytes, null)
      if (bytesRead === 0) return Buffer.concat(pieces).toString()
      pieces.push(buffer.subarray(0, bytesRead))
    }
  } finally {
    closeSync(descriptor)
  }
}

/** Undefined if the fact is unknown: the firmware has no SMBIOS, for example, or only root may read the file. */
export const firstLine = (file: string): Promise<string | undefined> =>
  readKernelFile(file).then(
    (text) => text.split('\n', 1)[0]?.trim(),
    () => undefined,
  )
