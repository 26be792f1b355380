import { createHash } from 'node:crypto'
import { concat } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { Blobs } from '../../../../src/node/blobs/blobs.ts'
import type { JobBlobs } from '../../../../src/node/leader/jobs/context.ts'

export interface MemoryBlobs extends JobBlobs, Pick<Blobs, 'findOnlyOn'> {
  readonly stored: Map<string, Uint8Array>
  /** The number of members that store each new blob. */
  copies: number
}

export function memoryBlobs(): MemoryBlobs {
  const stored = new Map<string, Uint8Array>()
  async function* chunksOf(digest: string): AsyncGenerator<Uint8Array> {
    const bytes = stored.get(digest)
    if (bytes === undefined) throw new JangadaError('JGD_NOT_FOUND', `no member has ${digest}`)
    yield bytes
  }
  const blobs: MemoryBlobs = {
    stored,
    copies: 2,
    receive: async (chunks) => {
      const parts: Uint8Array[] = []
      for await (const chunk of chunks) parts.push(chunk)
      const bytes = concat(parts)
      const digest = createHash('sha256').update(bytes).digest('hex')
      stored.set(digest, bytes)
      return digest
    },
    findOnlyOn: async () => new Set(),
    replicate: async () => blobs.copies,
    copyToOneOf: async (_digest, [machine]) => (blobs.copies > 1 ? machine : undefined),
    read: (digest, use) => use({ [Symbol.asyncIterator]: () => chunksOf(digest) }),
  }
  return blobs
}
