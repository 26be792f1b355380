/**
 * Removes the index of the call frame information from a Node executable (docs/decisions/build.md). It takes 0.85 MB
 * after compression.
 *
 * The index is optional (Linux Standard Base 5.0, Core, 10.6.2). Without it, the unwinder searches `.eh_frame` itself, so
 * a crash still prints its native stack. Node throws no C++ exceptions while it runs a program.
 */
import { readFileSync, writeFileSync } from 'node:fs'

const PT_GNU_EH_FRAME = 0x6474e550
const DW_EH_PE_omit = 0xff
/** Version 1, and the encodings of the pointer to `.eh_frame`, of the number of entries, and of the entries. */
const expectedHeader = Buffer.of(0x01, 0x1b, 0x03, 0x3b)
/** The header and the pointer stay. */
const keptBytes = 8

/** Replaces the index in `file` with zeros, and marks it as absent. Nothing else in the file moves. */
export function removeUnwindIndex(file) {
  const executable = readFileSync(file)
  const segment = findSegment(executable, PT_GNU_EH_FRAME)
  if (segment?.subarray(0, expectedHeader.length).equals(expectedHeader) !== true) {
    throw new Error(
      'build: this Node has no .eh_frame_hdr of the usual form. Adapt scripts/lib/unwind-index.mjs',
    )
  }
  segment.fill(DW_EH_PE_omit, 2, expectedHeader.length).fill(0, keptBytes)
  writeFileSync(file, executable)
}

/** The bytes of the first segment of this type in a little-endian ELF file with 64 bits, or undefined. */
function findSegment(executable, type) {
  const tableStart = Number(executable.readBigUInt64LE(32))
  const entryBytes = executable.readUInt16LE(54)
  const count = executable.readUInt16LE(56)
  for (let index = 0; index < count; index += 1) {
    const entry = executable.subarray(tableStart + index * entryBytes)
    if (entry.readUInt32LE(0) !== type) continue
    const start = Number(entry.readBigUInt64LE(8))
    return executable.subarray(start, start + Number(entry.readBigUInt64LE(32)))
  }
  return undefined
}
