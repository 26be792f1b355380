/**
 * Damages sectors that are already durable. A `corrupted` sector contains random bytes. A `misdirected` write went to
 * the wrong sector and left zeros in the intended one.
 *
 * In the log, only sectors before the last valid frame are damaged. Damage to the last frame would be undetectable: a
 * reader cannot tell it from a write that never reached the disk.
 */
import { concat } from '../../../../src/base/encoding/bytes.ts'
import type { SeededRandom } from '../../../support/random.ts'
import { readFrame } from '../../../../src/node/wal/frame.ts'
import { sequenceOf, walPaths } from '../../../../src/node/wal/paths.ts'
import { firstFrameOffset } from '../../../../src/node/wal/segment.ts'
import type { SimulatedDisk } from './disk.ts'

const sectorBytes = 512

export interface Damage {
  readonly kind: 'corrupted' | 'misdirected'
  readonly path: string
  /** The offset of the damaged sector. */
  readonly offset: number
  /** Damages the disk. Call it while the machine is off. */
  readonly apply: () => void
}

/** Chooses a sector. Returns undefined when the disk has no file that can be damaged. */
export function chooseDamage(
  disk: SimulatedDisk,
  random: SeededRandom,
  kind: Damage['kind'],
): Damage | undefined {
  const candidates = damageableFiles(disk).filter(({ sectors }) => sectors.length >= 2)
  if (candidates.length === 0) return undefined
  const { path, sectors } = random.pick(candidates)
  const [intendedSector, damagedSector] = random.shuffle(sectors) as [number, number]
  const apply = (): void => {
    const offset = damagedSector * sectorBytes
    if (kind === 'corrupted') {
      disk.overwrite(path, offset, random.bytes(sectorBytes))
      return
    }
    const written = disk
      .contentOf(path)
      .subarray(intendedSector * sectorBytes, (intendedSector + 1) * sectorBytes)
    disk.overwrite(path, offset, concat([written]))
    disk.overwrite(path, intendedSector * sectorBytes, new Uint8Array(written.length))
  }
  return { kind, path, offset: damagedSector * sectorBytes, apply }
}

/** The log segments and snapshot files, each with the sectors that may be damaged. */
function damageableFiles(disk: SimulatedDisk): { path: string; sectors: number[] }[] {
  const { segments, snapshots } = walPaths('wal')
  const sectorNumbers = (length: number): number[] =>
    Array.from({ length: Math.floor(length / sectorBytes) }, (_, at) => at)
  const logs = disk.names(segments).map((name) => {
    const path = `${segments}/${name}`
    return {
      path,
      sectors: sectorNumbers(lastFrameOffset(disk.contentOf(path), sequenceOf(name) ?? 0)),
    }
  })
  const snapshotFiles = disk.names(snapshots).map((name) => {
    const path = `${snapshots}/${name}`
    return { path, sectors: sectorNumbers(disk.contentOf(path).length) }
  })
  return [...logs, ...snapshotFiles]
}

/** The offset at which the last frame begins; 0 when there is none. */
function lastFrameOffset(bytes: Uint8Array, sequence: number): number {
  let last = 0
  for (let offset = firstFrameOffset; ;) {
    const found = readFrame(bytes, sequence, offset)
    if (found.kind !== 'frame') return last
    last = offset
    offset = found.end
  }
}
