/**
 * Finds the standbys on which a failover would not succeed, and better machines for their copies. The sets of one owner
 * fail over together, so each is judged with the units of the others on their standbys.
 */
import { machineId } from '../../base/ids.ts'
import { Explainer } from '../placement/explain.ts'
import { type SchedulerState, schedulerStateYielding } from '../placement/scheduler-state.ts'
import type { SchedulerUnit, Snapshot } from '../placement/types.ts'
import type { VolumeSet } from '../records/schemas/volume.ts'
import { hasSoundOwner, type Situation } from '../volumes/begin.ts'
import { candidatesIn, movingUnitsOf } from '../volumes/candidates.ts'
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
  const cluster = yield* schedulerStateYielding(snapshot)
  const replaced: VolumeSet[] = []
  for (const ofOwner of Map.groupBy(sets, ({ set }) => set.owner).values()) {
    const failovers = []
    for (const { set, situation } of ofOwner) {
      yield undefined
      const failover = new Failover(situation, snapshot, cluster)
      failovers.push({ set, situation, failover, alone: yield* failover.targets() })
    }
    for (const { set, failover } of failovers) failover.placeOnStandbysOf(set)
    for (const { set, situation, failover, alone } of failovers) {
      if (!isSettled(set, situation)) continue
      failover.undo()
      const together = failovers.length === 1 ? alone : yield* failover.targets()
      const next = replacing(set, situation, together) ?? replacing(set, situation, alone)
      if (next !== undefined) replaced.push(next)
      failover.placeOnStandbysOf(next ?? set)
    }
    for (const { failover } of failovers) failover.undo()
  }
  return replaced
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

/** The failover of one set, tried on a copy of the scheduler's state. */
class Failover {
  readonly #situation: Situation
  readonly #snapshot: Pick<Snapshot, 'units' | 'machines'>
  readonly #cluster: SchedulerState
  /** What this failover has added to `#cluster`. */
  #placed: { readonly unit: SchedulerUnit; readonly machine: string }[] = []

  constructor(situation: Situation, { units, machines }: Snapshot, cluster: SchedulerState) {
    this.#situation = situation
    this.#snapshot = { units: movingUnitsOf(situation.bundle, units), machines }
    this.#cluster = cluster
  }

  *targets(): Generator<undefined, string[]> {
    const all = yield* candidatesIn(this.#situation, this.#snapshot, new Explainer(this.#cluster))
    return all.flatMap(({ machine, refusal }) => (refusal === undefined ? machine : []))
  }

  /** Any of them may have the newest copy. */
  placeOnStandbysOf(set: VolumeSet): void {
    for (const machine of countedStandbys(set, this.#situation)) {
      const state = this.#cluster.machines.get(machineId(machine))
      for (const unit of this.#snapshot.units) {
        if (state === undefined || state.units.has(unit.name)) continue
        this.#cluster.place(unit, state)
        this.#placed.push({ unit, machine })
      }
    }
  }

  undo(): void {
    for (const { unit, machine } of this.#placed)
      this.#cluster.remove(unit, machineId(machine), { freesCapacity: true })
    this.#placed = []
  }
}
