/**
 * Reads the segments of a directory and returns the log and the position where writing continues.
 */
import { closeOnFailure, type Disk, withFile } from '../../ports/files/disk.ts'
import { damagedLogError } from './errors.ts'
import type { WalIdentity } from './identity.ts'
import { sequenceOf, type WalPaths } from './paths.ts'
import { Replay } from './replay.ts'
import { eraseTorn, sealBytes, scanSegment, type ScannedSegment, type Segment } from './segment.ts'

/** A full segment that is kept. Invariant: it contains no valid entry above `maxIndex`. */
export interface FullSegment {
  readonly sequence: number
  readonly path: string
  maxIndex: number
}

export interface LogRead {
  readonly replay: Replay
  readonly fullSegments: FullSegment[]
  /** The segment where writing continues. Its file is open. */
  readonly current: Segment
  readonly currentMaxIndex: number
  /**
   * The paths of the segments before a gap in the sequence numbers. They can be removed if the snapshot and the
   * segments after the gap form a complete log.
   */
  readonly segmentsBeforeGap: readonly string[]
  /** The number of bytes of a torn write that were cut off. */
  readonly tornBytes: number
}

/** Rejects with JGD_WAL_DAMAGED, JGD_WAL_FOREIGN, JGD_WAL_VERSION or a `DiskError`. */
export async function readLog(
  disk: Disk,
  paths: WalPaths,
  identity: WalIdentity,
): Promise<LogRead> {
  const { sequences, segmentsBeforeGap } = await listSegments(disk, paths)
  const replay = new Replay()
  const fullSegments: FullSegment[] = []
  for (const [position, sequence] of sequences.entries()) {
    const path = paths.segment(sequence)
    const bytes = await disk.readFile(path)
    const scanned = scanSegment(bytes, path, identity, sequence)
    // A full segment is sealed (gets its closing record) only after the next segment's header is durable. So a missing
    // header here is damage, not the result of a crash.
    if (scanned.kind === 'unused') throw damagedLogError(path, 0, 'its header is missing')
    // Old segments are not removed until a newer segment has a frame. So the oldest segment can be empty only
    // if it is the first segment of a new log.
    if (position === 0 && sequence > 1 && scanned.frames.length === 0) {
      throw damagedLogError(paths.segment(sequence - 1), 0, 'it is missing')
    }
    const maxIndex = replaySegment(replay, scanned, path)
    if (!scanned.isSealed) {
      const next = sequences[position + 1]
      if (next !== undefined)
        await removeSpare(disk, paths, identity, next, sequences.length - position)
      await syncSealed(disk, fullSegments.at(-1))
      const current = await continueIn(disk, path, sequence, bytes.length, scanned)
      const tornBytes = Math.max(0, scanned.tornEnd - scanned.end)
      return {
        replay,
        fullSegments,
        current,
        currentMaxIndex: maxIndex,
        segmentsBeforeGap,
        tornBytes,
      }
    }
    if (scanned.tornEnd > 0) throw damagedLogError(path, scanned.end, 'it has data after its seal')
    fullSegments.push({ sequence, path, maxIndex })
  }
  throw damagedLogError(paths.segment((sequences.at(-1) ?? 0) + 1), 0, 'it is missing')
}

/** Returns the newest segment and the consecutive segments before it. */
async function listSegments(
  disk: Disk,
  paths: WalPaths,
): Promise<{
  readonly sequences: readonly number[]
  readonly segmentsBeforeGap: readonly string[]
}> {
  const sequences: number[] = []
  const names = await disk.list(paths.segments)
  for (const name of names) {
    const sequence = sequenceOf(name)
    if (sequence === undefined)
      throw damagedLogError(`${paths.segments}/${name}`, 0, 'it is not a segment')
    sequences.push(sequence)
  }
  sequences.sort((a, b) => a - b)
  let first = sequences.length - 1
  while (first > 0 && sequences[first - 1] === sequences[first]! - 1) first -= 1
  const segmentsBeforeGap = sequences
    .slice(0, Math.max(0, first))
    .map((sequence) => paths.segment(sequence))
  return { sequences: sequences.slice(Math.max(0, first)), segmentsBeforeGap }
}

/**
 * Applies the records of a segment. Returns its highest entry index, not counting entries that a `reset` record in the
 * same segment has discarded.
 */
function replaySegment(
  replay: Replay,
  scanned: Extract<ScannedSegment, { kind: 'used' }>,
  path: string,
): number {
  let maxIndex = 0
  for (const { offset, records } of scanned.frames) {
    for (const record of records) {
      const fault = replay.applyRecord(record)
      if (fault !== undefined) throw damagedLogError(path, offset, fault)
      if (record.kind === 'entry') maxIndex = Math.max(maxIndex, record.entry.index)
      if (record.kind === 'reset') maxIndex = record.last.index
    }
  }
  return maxIndex
}

/**
 * Removes a spare segment. The next segment is created before the current one is full, so a crash
 * may leave an empty one behind.
 */
async function removeSpare(
  disk: Disk,
  paths: WalPaths,
  identity: WalIdentity,
  sequence: number,
  segmentsFromCurrent: number,
): Promise<void> {
  const path = paths.segment(sequence)
  const scanned = scanSegment(await disk.readFile(path), path, identity, sequence)
  const isSpare =
    segmentsFromCurrent === 2 && (scanned.kind === 'unused' || scanned.frames.length === 0)
  if (!isSpare)
    throw damagedLogError(
      paths.segment(sequence - 1),
      0,
      'its end is missing, and later segments exist',
    )
  await disk.remove(path)
}

/**
 * Syncs the last sealed segment. If the previous process crashed without a reboot, its last writes may still be only
 * in the page cache, where this process can read them. They must be on the disk before anything is written after
 * them. `continueIn` does the same for the segment where writing continues.
 */
async function syncSealed(disk: Disk, sealed: FullSegment | undefined): Promise<void> {
  if (sealed === undefined) return
  await withFile(disk, sealed.path, { create: false }, (file) => file.sync())
}

async function continueIn(
  disk: Disk,
  path: string,
  sequence: number,
  length: number,
  scanned: Extract<ScannedSegment, { kind: 'used' }>,
): Promise<Segment> {
  // A power failure may have shortened a segment that was extended for a long frame. The frame that seals the
  // segment still needs space.
  const capacity = Math.max(length, scanned.end + sealBytes)
  const file = await disk.open(path, { create: false })
  await closeOnFailure(file, async () => {
    if (scanned.tornEnd > scanned.end) await eraseTorn(file, scanned.end, scanned.tornEnd)
    if (capacity > length) await file.allocate(capacity)
    await file.sync()
  })
  return { sequence, path, file, capacity, offset: scanned.end }
}
