/**
 * Decides what a machine does with the data that the cluster no longer uses there. Data that a container may have written
 * is only set aside. It is deleted when an operation says that its replacement has run.
 */
import type { VolumeOperation, VolumeSet } from '../records/schemas/volume.ts'
import { holdsVolumes, isCommitted } from './next-step.ts'
import { isFromOldCluster, isNewerThanRecords, newestFirst, surplusSnapshots } from './snapshots.ts'
import type { AsideCause } from '../../base/units/volume-policy.ts'

export type Cleanup =
  /** Takes the volumes out of the engine, and sets their data aside, for the operation `id`. */
  | { readonly kind: 'release'; readonly id: string; readonly volumes: readonly string[] }
  | { readonly kind: 'setTreeAside'; readonly id: string; readonly cause: AsideCause }
  | { readonly kind: 'deleteTree' | 'deleteAside'; readonly id: string }
  | { readonly kind: 'deleteSnapshot'; readonly set: string; readonly id: string }
  | {
      readonly kind: 'setSnapshotAside'
      readonly cause: AsideCause
      readonly set: string
      readonly id: string
    }

interface Tree {
  readonly id: string
  readonly isPooled: boolean
  readonly volumes: readonly string[]
  readonly wasInstalled: boolean
}

export interface CleanupInput {
  readonly machine: string
  readonly sets: readonly VolumeSet[]
  readonly operations: readonly VolumeOperation[]
  readonly trees: readonly Tree[]
  readonly snapshots: readonly { readonly set: string; readonly id: string }[]
  readonly aside: readonly { readonly id: string }[]
  /** The volumes that have a record on this machine. */
  readonly recorded: ReadonlySet<string>
  /** The ids of the operations and sets on which this process works at the moment. */
  readonly busy: ReadonlySet<string>
  /** The operations whose volumes this process has released already. */
  readonly released: ReadonlySet<string>
  /** Whether another machine may build on the snapshot. */
  readonly isNeeded: (set: VolumeSet, snapshot: string) => boolean
}

export const cleanupOf = (input: CleanupInput): Cleanup[] => [
  ...input.operations.flatMap((operation) => releaseOf(operation, input)),
  ...input.trees.flatMap((tree) => cleanupOfTree(tree, input)),
  ...[...Map.groupBy(input.snapshots, ({ set }) => set)].flatMap(([set, all]) =>
    cleanupOfSnapshots(
      set,
      all.map(({ id }) => id),
      input,
    ),
  ),
  ...input.aside.flatMap(({ id }) =>
    isObsolete(id, input) ? { kind: 'deleteAside' as const, id } : [],
  ),
]

/** The volumes that neither belong on this machine nor are on their way here. */
function foreign(volumes: readonly string[], { machine, recorded, operations }: CleanupInput) {
  const arriving = operations.filter(({ to, phase }) => to === machine && holdsVolumes(phase))
  return volumes.filter(
    (name) => !recorded.has(name) && !arriving.some((each) => each.volumes.includes(name)),
  )
}

/** Volumes leave the engine of the machine that they have left, and of a machine at which they have failed to arrive. */
function releaseOf(operation: VolumeOperation, input: CleanupInput): Cleanup[] {
  const { id, from, to, phase, startedMs } = operation
  const { machine, trees, released, busy } = input
  const wasInstalled = trees.some((tree) => tree.id === id && tree.wasInstalled)
  const isLeft = isCommitted(operation) ? from === machine : phase === 'failed' && wasInstalled
  if (!isLeft || from === to || released.has(id) || busy.has(id)) return []
  const later = input.operations.filter((each) => each.to === machine && each.startedMs > startedMs)
  const volumes = foreign(operation.volumes, input).filter(
    (name) => !later.some((each) => isCommitted(each) && each.volumes.includes(name)),
  )
  return volumes.length === 0 ? [] : [{ kind: 'release', id, volumes }]
}

function cleanupOfTree(tree: Tree, input: CleanupInput): Cleanup[] {
  const { id, volumes } = tree
  const { machine, sets, operations, busy } = input
  const phase = operations.find((each) => each.id === id)?.phase ?? 'done'
  const isLive = sets.some((set) => set.tree === id && set.owner === machine)
  if (isLive || holdsVolumes(phase) || phase === 'ready' || busy.has(id)) return []
  if (!tree.wasInstalled || !tree.isPooled) return [{ kind: 'deleteTree', id }]
  // A volume that was forgotten and then used again here still lives in its old tree.
  const outside = volumes.filter((name) => !sets.some((set) => set.volumes.includes(name)))
  const successor = operations.find((each) => isCommitted(each) && each.replaces.includes(id))
  const setAside = (cause: AsideCause): Cleanup[] => [{ kind: 'setTreeAside', id, cause }]
  if (successor !== undefined)
    return setAside(successor.kind === 'failover' ? 'takeover' : 'operation')
  if (foreign(outside, input).length < outside.length) return []
  if (phase === 'failed') return setAside('operation')
  const ownSet = sets.find((set) => set.volumes.some((name) => volumes.includes(name)))
  if (ownSet && unrecordedSnapshotOf(ownSet, input) !== undefined) return setAside('newer')
  // The machine may have been away for longer than the record of an operation lasts.
  return setAside(outside.length < volumes.length ? 'takeover' : 'forgotten')
}

/** The newest copy of the data that the set had on an owner which the restored records do not know. */
const unrecordedSnapshotOf = (set: VolumeSet, { snapshots }: CleanupInput): string | undefined =>
  snapshots
    .filter((each) => each.set === set.id && isNewerThanRecords(each.id, set.epoch))
    .map(({ id }) => id)
    .toSorted(newestFirst)[0]

function cleanupOfSnapshots(
  id: string,
  snapshots: readonly string[],
  input: CleanupInput,
): Cleanup[] {
  const { machine, operations, busy } = input
  const deletions = (ids: readonly string[]): Cleanup[] =>
    ids.map((each) => ({ kind: 'deleteSnapshot', set: id, id: each }))
  const [newest = '', ...older] = snapshots.toSorted(newestFirst)
  const keepNewest = (cause: AsideCause): Cleanup[] =>
    busy.has(id)
      ? []
      : [...deletions(older), { kind: 'setSnapshotAside', set: id, id: newest, cause }]
  const set = input.sets.find((each) => each.id === id)
  if (set !== undefined) {
    const isTarget = operations.some(
      (each) => each.set === id && each.to === machine && holdsVolumes(each.phase),
    )
    const unrecorded = unrecordedSnapshotOf(set, input)
    if (set.owner === machine || set.standbys.includes(machine) || isTarget) {
      const surplus = surplusSnapshots(snapshots, set.epoch, (each) => input.isNeeded(set, each))
      if (unrecorded === undefined || !surplus.includes(unrecorded)) return deletions(surplus)
      return [
        ...deletions(surplus.filter((each) => each !== unrecorded)),
        { kind: 'setSnapshotAside', set: id, id: unrecorded, cause: 'newer' },
      ]
    }
    // Restored records may be older than this copy, and so they do not prove that its data is anywhere else.
    if (isFromOldCluster(newest, set.epoch))
      return keepNewest(newest === unrecorded ? 'newer' : 'forgotten')
    return busy.has(id) ? [] : deletions(snapshots)
  }
  const successor = operations.find((each) => isCommitted(each) && each.replaces.includes(id))
  if (successor?.phase === 'starting') return []
  // The old owner has set its tree aside, which is newer than its snapshots.
  if (successor?.deletesOldData === true || successor?.from === machine) return deletions(snapshots)
  // The set was forgotten, or an import has replaced it. Its newest copy may be all that is left of its data.
  return keepNewest(successor === undefined ? 'forgotten' : 'operation')
}

/** The id under which an operation sets aside the data of plain volumes. A tree is set aside under its own id. */
export const plainAsideOf = (operation: string): string => `${operation}-plain`

/** On another machine than `from`, an operation sets aside data that only has the same name, and that data stays. */
const isObsolete = (aside: string, { machine, operations }: CleanupInput): boolean =>
  operations.some(
    ({ id, from, replaces, deletesOldData }) =>
      deletesOldData === true &&
      from === machine &&
      [plainAsideOf(id), ...replaces].includes(aside),
  )
