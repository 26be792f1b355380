/** Checks bytes against their SHA-256 while they pass. Every reader and writer of files with a digest uses this. */
import { JangadaError } from '../../base/errors.ts'
import type { Sha256 } from '../../ports/digest.ts'

export interface ExpectedFile {
  /** 64 lower-case hex digits. */
  readonly sha256: string
  readonly size?: number
  /** For error messages. */
  readonly name?: string
}

/**
 * Passes the chunks on. Throws JGD_DIGEST_MISMATCH as soon as they exceed the size, or at their end. The last chunk is
 * held back until then, so that no reader gets a complete file with wrong content. `hash` has seen the first `offset`
 * bytes of the file, and `chunks` are the rest.
 */
export async function* verified(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  file: ExpectedFile,
  hash: Sha256,
  offset = 0,
): AsyncGenerator<Uint8Array> {
  const { size, name = 'the file' } = file
  let bytes = offset
  let held: Uint8Array | undefined
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > (size ?? Infinity)) throw mismatchError(`${name} has more than ${size} bytes`)
    hash.update(chunk)
    if (held !== undefined) yield held
    held = chunk
  }
  if (bytes < (size ?? 0)) throw mismatchError(`${name} has ${bytes} bytes, not ${size}`)
  checkDigest(file, hash)
  if (held !== undefined) yield held
}

/** Passes the chunks on, and adds them to `hash`. */
export async function* hashed(
  chunks: AsyncIterable<Uint8Array>,
  hash: Sha256,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    hash.update(chunk)
    yield chunk
  }
}

/** Throws JGD_DIGEST_MISMATCH unless `hash` has seen exactly the bytes of the file. */
export function checkDigest({ sha256, name = 'the file' }: ExpectedFile, hash: Sha256): void {
  const actual = hash.digestHex()
  if (actual !== sha256) throw mismatchError(`${name} has sha256 ${actual}, not ${sha256}`)
}

const mismatchError = (message: string): JangadaError =>
  new JangadaError('JGD_DIGEST_MISMATCH', message, {
    hint: 'the file was changed or truncated: download or upload it again',
  })
