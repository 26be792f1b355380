/**
 * The texts of `jangada why` and `jangada unit plan`: why each machine accepts or refuses a unit, and why a unit leaves
 * its machine or is not placed.
 */
import { assertNever } from '../../base/assert.ts'
import type { MachineId, UnitName } from '../../base/ids.ts'
import { shellSafeMachineName } from '../../base/machines/argument.ts'
import { staysUntilTexts } from '../../base/text/reasons.ts'
import { rankingFor, describeRanking, spreadCountsOf } from './ranking.ts'
import { schedulerStateYielding, type SchedulerState } from './scheduler-state.ts'
import { drainFor } from './constraints/drain.ts'
import { engineReady } from './constraints/engine-ready.ts'
import {
  describeObstacle,
  isTemporary,
  obstacleTitles,
  obstacleOf,
  remedyFor,
  type Obstacle,
  type ObstacleKind,
} from './constraints/list.ts'
import { victimsOf } from './constraints/replaces.ts'
import type { ObstacleCounts, UnplaceReason } from './decisions.ts'
import type { MachineState } from './scheduler-view.ts'
import { asWoken, type SchedulerUnit, type Snapshot } from './types.ts'

export interface MachineReason {
  readonly machine: MachineId
  readonly verdict: 'placed' | 'possible' | 'refused'
  readonly obstacle: Obstacle | undefined
  /** The reason, in one line. */
  readonly text: string
  /** The step with which an operator lets the machine run the unit. */
  readonly remedy?: string
  /** The machine refuses the unit only for a while. */
  readonly isTemporary?: true
  /** What a job instance waits for before it leaves its machine. */
  readonly staysUntil?: keyof typeof staysUntilTexts
  /** The number of units that are placed there. By default, machines with the fewest are tried first. */
  readonly units: number
}

/** Explains the placement of any unit in one state of the cluster. */
export class Explainer {
  readonly #cluster: SchedulerState

  constructor(cluster: SchedulerState) {
    this.#cluster = cluster
  }

  /** Yields often, so that the caller can do other work. `snapshot` must not change meanwhile. */
  static *fromSnapshotYielding(snapshot: Snapshot): Generator<undefined, Explainer> {
    return new Explainer(yield* schedulerStateYielding(snapshot))
  }

  /**
   * The machines in the order in which the scheduler would try them, lost machines last. `nameOf` returns the
   * display name of a machine.
   */
  why(unit: SchedulerUnit, nameOf?: (machine: MachineId) => string): MachineReason[] {
    const { lockedVolume: volume } = unit
    const lock = volume === undefined ? undefined : ({ kind: 'volumeLocked', volume } as const)
    return reasonsFor(this.#cluster, lock ?? this.#oldCopyObstacle(unit), unit, nameOf)
  }

  /**
   * A unit with `Fencing=stop` waits until its earlier container has stopped. A group that needs a new machine waits
   * for the earlier containers of all its units.
   */
  #oldCopyObstacle(unit: SchedulerUnit): Obstacle | undefined {
    const obstacleFor = (each: SchedulerUnit): Obstacle | undefined => {
      const where = this.#cluster.oldCopies.awaitedMachineOf(each.name)
      return where && { kind: 'oldCopy', where }
    }
    const { groups } = this.#cluster
    const { group } = unit.rules
    const own = obstacleFor(unit)
    if (own !== undefined || group === undefined || groups.homesOf(group).length > 0) return own
    for (const member of groups.membersOf(group)) {
      const cause = member.endedOnMachine === undefined ? obstacleFor(member) : undefined
      if (cause !== undefined) return { kind: 'groupMember', member: member.name, cause }
    }
    return undefined
  }
}

/**
 * The cluster as it would be without lost machines, crash loops, drains, and broken engines or disks. An explanation
 * names only the first obstacle of each machine, so these faults can hide a permanent obstacle, such as a volume.
 */
export const withoutFaults = (snapshot: Snapshot): Snapshot => ({
  ...snapshot,
  machines: snapshot.machines.map((machine) => ({ ...asWoken(machine), drain: 'none' })),
  units: snapshot.units.map((unit) => {
    if (unit.crashes === undefined) return unit
    const { crashes: _crashes, ...healthy } = unit
    return healthy
  }),
})

function whyPlaced(
  problem: Obstacle | undefined,
  describe: (obstacle: Obstacle) => string,
): Pick<MachineReason, 'text' | 'staysUntil'> {
  const although = problem === undefined ? '' : `, although ${describe(problem)}`
  if (problem?.kind !== 'draining') return { text: `it is placed here${although}` }
  return { text: `${staysUntilTexts.finished}${although}`, staysUntil: 'finished' }
}

/** `awaited`: what the unit waits for before it may start on any machine, such as the stop of an old container. */
function reasonsFor(
  cluster: SchedulerState,
  awaited: Obstacle | undefined,
  unit: SchedulerUnit,
  nameOf?: (machine: MachineId) => string,
): MachineReason[] {
  const describe = (obstacle: Obstacle): string =>
    describeObstacle(obstacle, nameOf, { unit, cluster })
  const clearsSoon = temporaryObstacles(cluster)
  const spread = spreadCountsOf(unit, cluster)
  const lost = [...cluster.machines.values()].filter(({ machine }) => machine.status === 'lost')
  const ordered = [...cluster.candidates.toSorted(rankingFor(unit, cluster)), ...lost]
  const best = ordered.find((each) => obstacleOf(unit, each, cluster) === undefined)
  return ordered.map((each) => {
    const units = each.units.size
    const machine = each.machine.id
    const isHere = each.units.has(unit.name)
    const obstacle =
      explainedObstacle(unit, each, cluster) ??
      (isHere ? engineReady.findObstacle(unit, each, cluster) : awaited)
    if (unit.isJobInstance === true && unit.endedOnMachine !== undefined) {
      const verdict = isHere ? 'placed' : 'refused'
      const staysUntil = 'result-stored'
      return { machine, verdict, obstacle, text: staysUntilTexts[staysUntil], staysUntil, units }
    }
    if (isHere) {
      const mayFinish = drainFor(unit, each.machine) !== each.machine.drain
      const problem = obstacle ?? (mayFinish ? ({ kind: 'draining' } as const) : undefined)
      return { machine, verdict: 'placed', obstacle, units, ...whyPlaced(problem, describe) }
    }
    if (obstacle !== undefined) {
      const remedy = remedyFor(obstacle, {
        unit: unit.name,
        machine: shellSafeMachineName({ id: machine, name: nameOf?.(machine) ?? '' }),
        machineId: machine,
      })
      return {
        machine,
        verdict: 'refused',
        obstacle,
        text: describe(obstacle),
        ...(clearsSoon(obstacle) ? { isTemporary: true } : remedy !== undefined && { remedy }),
        units,
      }
    }
    const victims = victimsOf(unit, each, cluster).map(({ victim }) => victim.name)
    const replacing = victims.length === 0 ? '' : `, replacing ${victims.join(' and ')}`
    const rank = each === best ? 'the first choice' : 'it may run here'
    return {
      machine,
      verdict: 'possible',
      obstacle,
      text: `${rank}${replacing}: ${describeRanking(unit, spread, each)}`,
      units,
    }
  })
}

/**
 * Checks a machine that is off as if it were running, because it can be woken. Being off is reported as the obstacle
 * only if the machine meets all of the unit's rules.
 */
function explainedObstacle(
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerState,
): Obstacle | undefined {
  const { power } = state.machine
  if (power !== 'off' && power !== 'waking') return obstacleOf(unit, state, cluster)
  const woken = { ...state, machine: asWoken(state.machine) }
  return (
    obstacleOf(unit, woken, cluster) ?? { kind: power === 'off' ? 'machineOff' : 'machineWaking' }
  )
}

/**
 * Returns a function that says whether an obstacle clears without operator action. A `MachineOf=` obstacle also counts
 * as temporary if the peer will be placed soon.
 */
function temporaryObstacles(cluster: SchedulerState): (obstacle: Obstacle) => boolean {
  /**
   * By unit: whether it will be placed soon. A peer that is reached again while it is being examined is in a
   * cycle, and counts as false.
   */
  const soonPlaced = new Map<string, boolean>()
  const willBePlaced = (name: string): boolean => {
    const known = soonPlaced.get(name)
    if (known !== undefined) return known
    soonPlaced.set(name, false)
    const unit = cluster.unit(name as UnitName)
    const isPlacedSoon =
      unit?.wanted === true &&
      cluster.machines.values().some((state) => {
        const obstacle = explainedObstacle(unit, state, cluster)
        return obstacle === undefined || clearsSoon(obstacle)
      })
    soonPlaced.set(name, isPlacedSoon)
    return isPlacedSoon
  }
  const clearsSoon = (obstacle: Obstacle): boolean =>
    obstacle.kind === 'peerElsewhere' && obstacle.where === undefined
      ? willBePlaced(obstacle.peer)
      : isTemporary(obstacle)
  return clearsSoon
}

/** `nameOf` returns the display name of a machine. */
export function describeUnplace(
  reason: UnplaceReason,
  nameOf?: (machine: MachineId) => string,
): string {
  switch (reason.kind) {
    case 'notWanted':
      return 'it should not run'
    case 'machineGone':
      return 'its machine has left the cluster'
    case 'stopped':
      return 'it has stopped there'
    case 'duplicate':
      return 'it is also on another machine'
    case 'obstacle':
      return describeObstacle(reason.obstacle, nameOf)
    case 'drained':
      return 'its machine is being drained'
    case 'moved':
      return 'it has moved, and its replacement runs'
    case 'distrusted':
      return 'the restricted labels of its machine no longer allow its container'
    case 'crowded':
      return 'another machine runs fewer replicas of its service'
    case 'preempted':
      return `${reason.by} has a higher priority and needs its resources`
    default:
      return assertNever(reason)
  }
}

/** For example `no machine fits: 2 Conflicts, 1 not enough memory`, with the number of machines for each. */
export function describeObstacleCounts(counts: ObstacleCounts): string {
  const parts = Object.entries(counts)
    .toSorted(([, a], [, b]) => b - a)
    .map(([kind, count]) => `${count} ${obstacleTitles.get(kind as ObstacleKind)}`)
  return parts.length === 0 ? 'the cluster has no machine' : `no machine fits: ${parts.join(', ')}`
}
