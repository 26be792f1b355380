/**
 * Finds the standbys on which a failover would not succeed, and better machines for their copies. The sets of one owner
 * fail over together, so each is judged with the units of the others on their standbys, and after the owner's units
 * without volumes have moved.
 */
import { machineId } from '../../base/ids.ts'
import { reservesNothing } from '../../base/units/resources.ts'
import { ObstacleCache } from '../placement/index/obstacle-cache.ts'
import { planFrom } from '../placement/plan.ts'
import { type SchedulerState, schedulerStateYielding } from '../placement/scheduler-state.ts'
import type { Snapshot } from '../placement/types.ts'
import type { VolumeSet } from '../records/schemas/volume.ts'
import { hasSoundOwner, type Situation } from '../volumes/begin.ts'
import { type Arrival, candidatesIn } from './candidates.ts'
import { countedStandbys, newStandbys } from '../volumes/standbys.ts'

export interface CopiedSet {
  readonly set: VolumeSet
  readonly situation: Situation
}

/** The new records of the sets that could have a better standby. Each assumes that those before it are stored. */
export function* replacementsIn(
  sets: readonly CopiedSet[],
  snapshot: Snapshot,
): Generator<undefined, VolumeSet[]> {
  const before = yield* schedulerStateYielding(snapshot)
  const replaced: VolumeSet[] = []
  for (const [owner, ofOwner] of Map.groupBy(sets, ({ set }) => set.owner)) {
    const cluster = hasRivals(owner, before) ? yield* afterLossOf(owner, snapshot) : before
    const arrivals = ofOwner.map(arrivalsOf)
    for (const [at, { set, situation }] of ofOwner.entries()) {
      yield undefined
      if (!isSettled(set, situation)) continue
      const alone = yield* targetsOf(situation, cluster, [])
      const together =
        ofOwner.length === 1 ? alone : yield* targetsOf(situation, cluster, arrivals.flat())
      const next = replacing(set, situation, together) ?? replacing(set, situation, alone)
      if (next === undefined) continue
      replaced.push(next)
      arrivals[at] = arrivalsOf({ set: next, situation })
    }
  }
  return replaced
}

/** Whether the loss of the owner may take room elsewhere before a failover begins. Planning that loss is expensive. */
function hasRivals(owner: string, { machines }: SchedulerState): boolean {
  const units = [...(machines.get(machineId(owner))?.units.values() ?? [])]
  return units.some(
    ({ rules, needs }) => !rules.global && !needs.volumes?.length && !reservesNothing(needs),
  )
}

function* afterLossOf(owner: string, snapshot: Snapshot): Generator<undefined, SchedulerState> {
  const cluster = yield* schedulerStateYielding(snapshot)
  const state = cluster.machines.get(machineId(owner))
  if (state === undefined) return cluster
  cluster.setMachine({ ...state.machine, status: 'lost' })
  for (const unit of state.units.keys())
    cluster.oldCopies.delete({ unit, machine: state.machine.id })
  const planning = { cluster, obstacleCache: new ObstacleCache(cluster), unplaced: new Map() }
  yield* planFrom(planning, { runStates: new Map(), movesMax: undefined })
  return cluster
}

/** Any of the standbys may have the newest copy. */
const arrivalsOf = ({ set, situation }: CopiedSet): Arrival[] =>
  countedStandbys(set, situation).map((to) => ({ bundle: situation.bundle, to }))

function* targetsOf(
  situation: Situation,
  cluster: SchedulerState,
  arrivals: readonly Arrival[],
): Generator<undefined, string[]> {
  const all = yield* candidatesIn(situation, cluster, arrivals)
  return all.flatMap(({ machine, refusal }) => (refusal === undefined ? machine : []))
}

/** A set replaces one standby at a time. */
const isSettled = (set: VolumeSet, situation: Situation): boolean =>
  hasSoundOwner(set, situation) &&
  situation.bundle.tie === undefined &&
  situation.records.every(({ operation }) => operation === undefined) &&
  countedStandbys(set, situation).length === set.standbys.length

function replacing(
  set: VolumeSet,
  situation: Situation,
  targets: readonly string[],
): VolumeSet | undefined {
  const outgoing = set.standbys.find((id) => {
    const machine = situation.machine(id)
    // `soundStandbys` decides how long a reboot or an upgrade may take.
    return machine?.status === 'ready' && machine.drain === undefined && !targets.includes(id)
  })
  if (outgoing === undefined) return undefined
  const staying = set.standbys.filter((id) => id !== outgoing)
  const [incoming] = newStandbys(set, situation, targets, staying)
  if (incoming === undefined) return undefined
  return { ...set, standbys: [...staying, incoming, outgoing], outgoing }
}
