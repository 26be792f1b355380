/**
 * What containers that run `append` see of their volumes:
 * - One writer: when a container has started with a volume, nothing writes to another copy of it.
 * - A container starts with every earlier write, except those that the record of a failover gives up. So it never starts
 *   with an empty, partial or outdated volume, and a move loses nothing.
 * - The volumes of a container are from one moment.
 * - Data is deleted only after a container has run with all of it in another place. A volume that no unit uses any more
 *   moves with the others of its set, and must be whole on its owner.
 */
import { volumeOperations, volumes } from '../../../src/core/records/keyspace.ts'
import type { VolumeOperation } from '../../../src/core/records/schemas/volume.ts'
import type { EventBatch } from '../../../src/core/store/types.ts'
import { unitFileOf } from '../../../src/node/cluster-state/unit-files.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { wallMsAtZero } from '../ports/clock.ts'
import type { Directories, Directory } from '../ports/engine/volumes.ts'
import { assertHolds, type Invariant, Violation } from './invariant.ts'

const name = 'volume data'
/** Two clocks differ by at most this fraction of the simulated time. */
const clockErrorMax = 0.002

interface History {
  /** The copies with which containers have started, the current one last. */
  readonly used: Directory[]
  /** What the failovers since the last start have given up. */
  losses: NonNullable<VolumeOperation['loss']>[]
  /** An import has replaced the data since the last start, or the volume was forgotten. */
  isReplaced: boolean
}

const timeOf = (line: string): number => Number(line.split(' ')[1])
const beginsWith = (lines: readonly string[], first: readonly string[]): boolean =>
  first.every((line, at) => line === lines[at])

export function volumeData(cluster: SimulatedCluster): Invariant {
  const histories = new Map<string, History>()
  /** A start is checked after its event, when the records include what the agent has just received. */
  let checks: (() => void)[] = []
  for (const { engine, name: machine } of cluster.machines) {
    engine.onAppend = (step, mounts) => {
      if (step === 'write') checks.push(() => checkWrite(histories, machine, mounts))
      else {
        const contents = new Map([...mounts].map(([each, { lines }]) => [each, [...lines]]))
        checks.push(() => checkStart(histories, machine, mounts, contents))
      }
    }
    engine.volumeTools.onDelete = (deleted) =>
      checks.push(() => checkDeletion(histories, cluster, machine, deleted))
  }
  return {
    name,
    revision: (batch) => readRevision(histories, cluster, batch),
    always: () => {
      if (checks.length === 0) return
      const due = checks
      checks = []
      for (const check of due) check()
    },
  }
}

function readRevision(
  histories: ReadonlyMap<string, History>,
  { records }: SimulatedCluster,
  { events }: EventBatch,
): void {
  for (const event of events) {
    if (event.kind === 'delete' && event.key.startsWith(volumes.prefix)) {
      const [, volume] = volumes.partsOf(event.key)
      const history = histories.get(volume)
      if (history && !records.volumes.values.some((each) => each.name === volume))
        history.isReplaced = true
    }
    if (event.kind === 'delete' || !event.item.key.startsWith(volumeOperations.prefix)) continue
    const operation = volumeOperations.read(event.item)?.value
    for (const volume of operation?.phase === 'starting' ? operation.volumes : []) {
      const history = histories.get(volume)
      if (history && operation?.loss) history.losses.push(operation.loss)
      if (history && operation?.imported.includes(volume)) history.isReplaced = true
    }
  }
}

function checkWrite(histories: Map<string, History>, machine: string, mounts: Directories): void {
  for (const [volume, directory] of mounts) {
    const isCurrent = histories.get(volume)?.used.at(-1) === directory
    assertHolds(isCurrent, name, () => `${volume} has two writers: ${machine} has an old copy`)
  }
}

function checkStart(
  histories: Map<string, History>,
  machine: string,
  mounts: Directories,
  contents: ReadonlyMap<string, readonly string[]>,
): void {
  const kept: number[] = []
  const lost: number[] = []
  for (const [volume, directory] of mounts) {
    const history = histories.get(volume) ?? { used: [], losses: [], isReplaced: true }
    histories.set(volume, history)
    const current = history.used.at(-1)
    const lines = contents.get(volume) ?? []
    if (current === directory) continue
    if (current !== undefined && !history.isReplaced) {
      const what = `${machine} starts with ${lines.length} lines in ${volume}`
      const isKnown = history.used.some((each) => beginsWith(each.lines, lines))
      assertHolds(isKnown, name, `${what}, and the volume never had that content`)
      const missing = current.lines.filter((line, at) => line !== lines[at])
      for (const line of missing) requireStatedLoss(history, line, what)
      if (beginsWith(current.lines, lines)) kept.push(...lines.slice(-1).map(timeOf))
      lost.push(...missing.slice(0, 1).map(timeOf))
    }
    history.used.push(directory)
    Object.assign(history, { losses: [], isReplaced: false })
  }
  const isOneMoment = !(Math.max(...kept) > Math.min(...lost))
  assertHolds(isOneMoment, name, `${machine} starts with volumes from different moments`)
}

function requireStatedLoss({ losses }: History, line: string, what: string): void {
  const atMs = wallMsAtZero + timeOf(line)
  const errorMs = 2 + timeOf(line) * clockErrorMax
  const isStated = losses.some(
    ({ copyMs, lossMs }) => atMs >= copyMs - errorMs && atMs <= copyMs + lossMs + errorMs,
  )
  if (isStated) return
  const stated = losses.map(({ copyMs, lossMs }) => `${lossMs} ms from ${copyMs - wallMsAtZero}`)
  throw new Violation(name, `${what}, without "${line}". Stated loss: ${stated.join() || 'none'}`)
}

function checkDeletion(
  histories: Map<string, History>,
  cluster: SimulatedCluster,
  machine: string,
  deleted: Directories,
) {
  for (const [key, directory] of deleted) {
    const [volume = ''] = key.split(' ')
    const used = histories.get(volume)?.used ?? []
    const later = used.slice(used.lastIndexOf(directory) + 1)
    const isReplaced = later.some(({ lines }) => beginsWith(lines, directory.lines))
    assertHolds(
      isReplaced || !used.includes(directory) || isKeptUnused(cluster, volume, directory),
      name,
      `${machine} deletes ${key}, although nothing has run with all its ${directory.lines.length} lines`,
    )
  }
}

function isKeptUnused(
  { records, machines }: SimulatedCluster,
  volume: string,
  { lines }: Directory,
): boolean {
  if (records.units.values.some((unit) => unitFileOf(unit).needs.volumes?.includes(volume)))
    return false
  const owner = records.volumes.values.find((each) => each.name === volume)?.machine
  const kept = machines.find(({ id }) => id === owner)?.engine.volumes.read(volume)
  return kept !== undefined && beginsWith(kept, lines)
}
