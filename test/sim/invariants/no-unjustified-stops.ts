/**
 * An agent stops a running container only for one of these reasons:
 * - At some time after the unit was placed, its placement was removed, was not `launched`, or had different content.
 * - A user has stopped a unit in its `Requires=`.
 * - The unit has `Fencing=stop`, and the fencing deadline of its machine has passed.
 * - The unit is an instance of a job and has timed out.
 * - It is unhealthy, and its unit has `RestartUnhealthy=true`.
 * - Its post-start hooks have not succeeded.
 * - Its address is outside the subnet of its machine.
 * - Another container on the machine runs the same unit.
 * - The machine is about to reboot for an upgrade, or to be switched off.
 */
import type { ContainerFacts } from '../../../src/base/units/engine-facts.ts'
import { fencingTimeoutMsMin } from '../../../src/base/units/fencing-times.ts'
import { isContainerAddress } from '../../../src/core/network/subnets.ts'
import { postStartSuffix, readLabels } from '../../../src/core/reconcile/labels.ts'
import { overlaySubnets, placements, units } from '../../../src/core/records/keyspace.ts'
import type { SimulatedCluster } from '../cluster.ts'
import type { SimulatedMachine } from '../machine.ts'
import { assertHolds, type Invariant } from './invariant.ts'

const timeoutOf = ({ labels }: ContainerFacts): number =>
  readLabels(labels)?.fence?.timeoutMs ?? Infinity

export function noUnjustifiedStops({ records, machines }: SimulatedCluster): Invariant {
  const name = 'no unjustified stops'
  const gaps = new AcknowledgementGaps(machines)
  return {
    name,
    always: () => gaps.update(),
    containerStopped: ({ machine, container, otherContainers }) => {
      gaps.update()
      const owner = readLabels(container.labels)
      if (owner === undefined || container.name.endsWith(postStartSuffix)) return
      // The machine is about to reboot or to be switched off.
      if (machine.process?.agent?.isKeepingUnitsStopped === true) return
      const isFenced = gaps.overdue.has(container.id) || isPastDeadline(machine, container)
      const usesFencing = owner.fence !== undefined
      if (usesFencing && isFenced) return
      if (isReplacedAsUnhealthy(records, container, owner.unit)) return
      if (hasTimedOut(records, container, machine)) return
      if (owner.overlay && isOutsideSubnet(records, machine, owner.overlay.address)) return
      if (requiresStoppedUnit(records, machine, owner.unit)) return
      // If two containers run the same unit, the agent may stop either.
      const hasSecondCopy = otherContainers
        .map((each) => readLabels(each.labels))
        .some((other) => other?.unit === owner.unit && other.hash === owner.hash)
      if (hasSecondCopy) return
      const key = placements.key(machine.id, owner.unit)
      const placement = records.placements.items.get(key)
      const shouldRun =
        placement?.value.desired === 'launched' &&
        placement.value.hash === owner.hash &&
        placement.createRevision <= owner.generation &&
        // The desired state and the content have not changed since the container got its generation.
        records.versionsSince(key, owner.generation).every((item) => {
          const record = item === undefined ? undefined : placements.read(item)?.value
          return record?.desired === 'launched' && record.hash === owner.hash
        })
      const text = `${machine.name} stops ${owner.unit} (generation ${owner.generation}), although its placement has not changed`
      assertHolds(!shouldRun, name, text)
    },
  }
}

function isReplacedAsUnhealthy(
  records: SimulatedCluster['records'],
  { health }: ContainerFacts,
  unit: string,
): boolean {
  const file = records.units.items.get(units.key(unit))?.value.file ?? ''
  return health?.status === 'unhealthy' && /^RestartUnhealthy=true$/m.test(file)
}

function isOutsideSubnet(
  records: SimulatedCluster['records'],
  machine: SimulatedMachine,
  address: string,
): boolean {
  const item = records.get(overlaySubnets.key(machine.id))
  const subnet = item && overlaySubnets.read(item)?.value.subnet
  return subnet !== undefined && !isContainerAddress(subnet, address)
}

/** True if the unit requires a stopped unit on the same machine, directly or through other units. */
function requiresStoppedUnit(
  records: SimulatedCluster['records'],
  machine: SimulatedMachine,
  unit: string,
): boolean {
  const names = new Set([unit])
  for (const name of names) {
    const file = records.units.items.get(units.key(name))?.value.file ?? ''
    for (const [required] of file.matchAll(/(?<=^Requires=)\S+/gm)) names.add(required)
  }
  return names
    .values()
    .some(
      (name) =>
        records.placements.items.get(placements.key(machine.id, name))?.value.desired === 'loaded',
    )
}

/** True if the container is a job instance and has reached the job's timeout. */
function hasTimedOut(
  records: SimulatedCluster['records'],
  { labels, startedAtMs = Infinity }: ContainerFacts,
  machine: SimulatedMachine,
): boolean {
  const unit = records.units.items.get(units.key(readLabels(labels)!.unit))
  const timeoutMs = Number(/^TimeoutMs=(\d+)$/m.exec(unit?.value.file ?? '')?.[1])
  return machine.wallMs - startedAtMs >= 0.99 * timeoutMs
}

/**
 * True when the fencer (the process that enforces `Fencing=stop`) has killed the container, or the fencing deadline has
 * passed.
 */
function isPastDeadline({ process, fencer }: SimulatedMachine, container: ContainerFacts): boolean {
  const sentMs = process?.agent?.lastAckedSentAtMs
  const ageMs = sentMs === undefined ? Infinity : (process?.clock.monotonicMs() ?? 0) - sentMs
  return fencer.fenced.has(container.id) || ageMs >= timeoutOf(container)
}

/**
 * Records gaps between acknowledged heartbeats that were longer than the fencing deadline. If a heartbeat is
 * acknowledged just after the deadline, the containers must still be stopped: the fencer has already fenced
 * them, even if its response has not reached the agent yet.
 */
class AcknowledgementGaps {
  readonly #machines: readonly SimulatedMachine[]
  /** The time at which each machine sent its last acknowledged heartbeat, in the order of `#machines`. */
  readonly #newest: (number | undefined)[]
  /** Ids of the containers that were running when a gap longer than the fencing deadline ended. */
  readonly overdue = new Set<string>()

  constructor(machines: readonly SimulatedMachine[]) {
    this.#machines = machines
    this.#newest = machines.map(() => undefined)
  }

  /** Called after every event. */
  update(): void {
    for (let at = 0; at < this.#machines.length; at += 1) {
      const { process, engine } = this.#machines[at]!
      const sentMs = process?.agent?.lastAckedSentAtMs
      const previousMs = this.#newest[at]
      if (sentMs === previousMs) continue
      this.#newest[at] = sentMs
      if (previousMs === undefined || sentMs === undefined || process === undefined) continue
      const gapMs = process.clock.monotonicMs() - previousMs
      if (gapMs < fencingTimeoutMsMin) continue
      for (const each of engine.running) if (gapMs >= timeoutOf(each)) this.overdue.add(each.id)
    }
  }
}
