/**
 * `btrfs send` writes zeros for a new hole, together with the holes beside it, and for space that `fallocate` has added.
 * This turns them into holes again, so that they take neither the network nor the standby's pool. It reads version 2 of
 * the send stream format: https://btrfs.readthedocs.io/en/latest/dev/dev-send-stream.html
 */
import { concat } from '../../base/encoding/bytes.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'

const streamHeaderBytes = 17
/** The length of the attributes, the type, and a checksum. */
const commandHeaderBytes = 10
const commands = { write: 15, fallocate: 23 }
const attributes = { size: 4, path: 15, offset: 18, data: 19, mode: 25 }
/** `FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE`. */
const punchMode = 3
const block = Buffer.alloc(4096)
/** A long hole is sent in parts, so that the receiver sees progress. */
const holeBytesMax = 2n ** 28n

interface Hole {
  readonly path: Buffer
  readonly start: bigint
  end: bigint
}

export async function* zerosAsHoles(stream: Bytes): Bytes {
  // The last command of a stream is no write, so no hole is left at the end.
  let hole: Hole | undefined
  for await (const parts of partsOf(stream)) {
    const output: Uint8Array[] = []
    for (const part of parts) {
      const zeros = zerosOf(part)
      if (hole !== undefined && zeros !== undefined && continues(hole, zeros)) {
        hole.end = zeros.end
        continue
      }
      if (hole !== undefined) output.push(...commandsFor(hole))
      if (zeros === undefined) output.push(part)
      hole = zeros
    }
    if (output.length > 0) yield concat(output)
  }
}

const continues = ({ path, start, end }: Hole, next: Hole): boolean =>
  next.start === end && end - start < holeBytesMax && next.path.equals(path)

/** The header of the stream, and then its commands, in batches. The kernel bounds the length of a command. */
async function* partsOf(stream: Bytes): AsyncIterable<Buffer[]> {
  let rest = Buffer.alloc(0)
  let length: number | undefined = streamHeaderBytes
  for await (const chunk of stream) {
    rest = Buffer.concat([rest, chunk])
    const parts: Buffer[] = []
    for (;;) {
      if (rest.length >= commandHeaderBytes) length ??= commandHeaderBytes + rest.readUInt32LE(0)
      if (length === undefined || rest.length < length) break
      parts.push(rest.subarray(0, length))
      rest = rest.subarray(length)
      length = undefined
    }
    yield parts
  }
}

/** The range of a command that writes only zeros, and at least a block of them. */
function zerosOf(part: Buffer): Hole | undefined {
  if (part.length < block.length || part.readUInt16LE(4) !== commands.write) return undefined
  const values = new Map<number, Buffer>()
  let at = commandHeaderBytes
  // The data comes last, and has no length.
  while (part.readUInt16LE(at) !== attributes.data) {
    const end = at + 4 + part.readUInt16LE(at + 2)
    values.set(part.readUInt16LE(at), part.subarray(at + 4, end))
    at = end
  }
  const data = part.subarray(at + 2)
  const path = values.get(attributes.path)
  const start = values.get(attributes.offset)?.readBigUInt64LE()
  if (path === undefined || start === undefined || !isZeros(data)) return undefined
  return { path, start, end: start + BigInt(data.length) }
}

/** The first block is zeros, and each later byte equals the one a block before it. */
const isZeros = (data: Buffer): boolean =>
  data.subarray(0, block.length).equals(block) &&
  data.subarray(block.length).equals(data.subarray(0, data.length - block.length))

/** A write also makes its file longer, which a punch does not. So the last byte is allocated first. */
const commandsFor = ({ path, start, end }: Hole): Buffer[] => [
  fallocate(path, 0, end - 1n, 1n),
  fallocate(path, punchMode, start, end - start),
]

function fallocate(path: Buffer, mode: number, offset: bigint, size: bigint): Buffer {
  const command = Buffer.concat([
    Buffer.alloc(commandHeaderBytes),
    attribute(attributes.path, path),
    attribute(attributes.mode, uint64(BigInt(mode)).subarray(0, 4)),
    attribute(attributes.offset, uint64(offset)),
    attribute(attributes.size, uint64(size)),
  ])
  command.writeUInt32LE(command.length - commandHeaderBytes, 0)
  command.writeUInt16LE(commands.fallocate, 4)
  command.writeUInt32LE(checksumOf(command), 6)
  return command
}

function attribute(type: number, value: Buffer): Buffer {
  const header = Buffer.alloc(4)
  header.writeUInt16LE(type, 0)
  header.writeUInt16LE(value.length, 2)
  return Buffer.concat([header, value])
}

function uint64(value: bigint): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(value)
  return bytes
}

/** CRC-32C, but it begins with 0 and is not inverted at the end. */
function checksumOf(bytes: Buffer): number {
  let sum = 0
  for (const byte of bytes) {
    sum ^= byte
    for (let bit = 0; bit < 8; bit += 1) sum = (sum >>> 1) ^ (sum & 1 ? 0x82f63b78 : 0)
  }
  return sum >>> 0
}
