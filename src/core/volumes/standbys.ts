/** Chooses the machines that keep copies of a set, and says how much a failover to one of them would lose. */
import { totalLostMs } from '../../base/machines/losses.ts'
import { poolStateOf } from '../../base/machines/pool-state.ts'
import { conditionOf, rebootMsMax } from '../../base/machines/status.ts'
import type { PoolFault, VolumeLoss } from '../../base/units/volume-policy.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { VolumeSet, VolumeStoreReport } from '../records/schemas/volume.ts'
import { newestFirst, parseSnapshotId } from './snapshots.ts'

export interface Machines {
  readonly machine: (id: string) => MachineRecord | undefined
  readonly report: (machine: string) => VolumeStoreReport | undefined
  readonly domainOf: (machine: MachineRecord) => string
  readonly nowMs: number
}

/** A standby is not replaced during a reboot, because its replacement would need a full copy. */
export const replaceStandbyAfterMs = 120_000

export const copyOn = (machines: Machines, machine: string, set: string): string | undefined =>
  machines.report(machine)?.copies.find((copy) => copy.set === set)?.snapshot

export const canTakeOver = (machine: MachineRecord | undefined): boolean =>
  machine?.status === 'ready' && poolStateOf(machine) !== 'broken'

/** The standbys that are ready and can continue with a copy, the newest copy first. */
export const readyCopies = (set: VolumeSet, machines: Machines) =>
  set.standbys
    .flatMap((machine) => {
      const snapshot = copyOn(machines, machine, set.id)
      const isReady = canTakeOver(machines.machine(machine))
      return snapshot === undefined || !isReady ? [] : [{ machine, snapshot }]
    })
    .toSorted((a, b) => newestFirst(a.snapshot, b.snapshot))

/**
 * What a failover to this snapshot loses. A lost owner may write for `fencedAfterMs` after its last heartbeat, and the kill
 * takes less than the second that had passed when it was lost. An owner that is ready has lost its data at an unknown time.
 */
export function lossOf(
  snapshot: string,
  owner: MachineRecord | undefined,
  { fencedAfterMs, nowMs }: { readonly fencedAfterMs: number; readonly nowMs: number },
): VolumeLoss {
  const copyMs = parseSnapshotId(snapshot).takenMs
  const lostMs = owner === undefined || owner.status === 'ready' ? nowMs : owner.statusSinceMs
  const mayStillWrite =
    owner !== undefined && owner.status !== 'ready' && !owner.seenOff && fencedAfterMs < Infinity
  const fencedMs = Math.min(lostMs, nowMs) + fencedAfterMs
  const stoppedMs = mayStillWrite ? fencedMs : Math.min(nowMs, fencedMs)
  const lastWriteMs = Math.min(stoppedMs, readOnlySinceMs(owner, copyMs))
  // A copy from the future shows a wrong clock. The difference is then the best estimate.
  return { copyMs, lossMs: copyMs > nowMs ? copyMs - nowMs : Math.max(0, lastWriteMs - copyMs) }
}

/** Infinity if the pool may take writes. A copy from a later time shows that it does, or that a clock is wrong. */
function readOnlySinceMs(owner: MachineRecord | undefined, copyMs: number): number {
  const condition = conditionOf(owner, 'PoolUnwritable')
  if (condition?.reason !== ('MountedReadOnly' satisfies PoolFault)) return Infinity
  return condition.sinceMs > copyMs ? condition.sinceMs : Infinity
}

/** Whether the machine cannot keep a copy current, even if it is ready now. */
function isUnreliable(id: string, { machine, nowMs }: Machines): boolean {
  const record = machine(id)
  if (record === undefined) return false
  if (poolStateOf(record) !== 'sound') return true
  if (conditionOf(record, 'Flapping') === undefined) return false
  return totalLostMs(record, nowMs) >= replaceStandbyAfterMs
}

/** Whether the copy has the last round of the set's owner. Undefined unless the owner has shut down in order. */
export function lastRoundOf(
  snapshot: string,
  { id, owner, epoch }: VolumeSet,
  machines: Machines,
): VolumeLoss['lastRound'] {
  const round = machines.report(owner)?.lastRounds?.find(({ set }) => set === id)
  if (round === undefined) return undefined
  const last = round.snapshot
  if (last === undefined || parseSnapshotId(last).epoch !== epoch) return 'failed'
  return newestFirst(snapshot, last) <= 0 ? 'complete' : 'failed'
}

export const lacksRoom = (machines: Machines, machine: string, set: string): boolean =>
  machines.report(machine)?.noRoomFor?.includes(set) === true

/** The standbys that can keep a copy current, those with a copy first. */
export function soundStandbys(set: VolumeSet, machines: Machines): string[] {
  return copiesFirst(set, machines).filter((id) => {
    const machine = machines.machine(id)
    if (machine === undefined || machine.status === 'left') return false
    if (machine.drain !== undefined && machine.drain.byUpgrade !== true) return false
    if (machines.report(id)?.poolProblem !== undefined && !copyOn(machines, id, set.id))
      return false
    if (isUnreliable(id, machines) || lacksRoom(machines, id, set.id)) return false
    if (machine.status !== 'lost') return true
    // The owner before a failover has no copy that would be worth the wait.
    if (machine.statusSinceMs < set.sinceMs && !copyOn(machines, id, set.id)) return false
    const waitMs = machine.drain?.byUpgrade ? rebootMsMax : replaceStandbyAfterMs
    return machines.nowMs - machine.statusSinceMs < waitMs
  })
}

/** The standbys that count towards the policy. The outgoing one counts again if its replacement fails. */
export const countedStandbys = (set: VolumeSet, machines: Machines): string[] =>
  soundStandbys(set, machines)
    .toSorted((a, b) => Number(a === set.outgoing) - Number(b === set.outgoing))
    .slice(0, set.policy.copies - 1)

function copiesFirst(set: VolumeSet, machines: Machines): string[] {
  const rank = (id: string): number => (copyOn(machines, id, set.id) === undefined ? 1 : 0)
  return set.standbys.toSorted((a, b) => rank(a) - rank(b))
}

/**
 * The machines that the policy needs beside `staying`. `candidates` are the machines that may run the set's units, best
 * first. Other failure domains come first, and then machines with few copies.
 */
export function newStandbys(
  set: VolumeSet,
  machines: Machines,
  candidates: readonly string[],
  staying: readonly string[],
): string[] {
  const wanted = set.policy.copies - 1 - staying.length
  const chosen: string[] = []
  const domainOf = (id: string): string | undefined => {
    const machine = machines.machine(id)
    return machine && machines.domainOf(machine)
  }
  const copiesOn = (id: string): number => machines.report(id)?.copies.length ?? 0
  const free = candidates
    .toSorted((a, b) => copiesOn(a) - copiesOn(b))
    .filter(
      (id) =>
        id !== set.owner &&
        !set.standbys.includes(id) &&
        !isUnreliable(id, machines) &&
        !lacksRoom(machines, id, set.id) &&
        machines.report(id)?.poolProblem === undefined,
    )
  while (chosen.length < wanted && free.length > 0) {
    const used = new Set([set.owner, ...staying, ...chosen].map(domainOf))
    const apart = free.findIndex((id) => !used.has(domainOf(id)))
    chosen.push(...free.splice(Math.max(0, apart), 1))
  }
  return chosen
}

/**
 * The set's next standbys. A standby that no longer counts stays until all others have a copy. That includes an unknown
 * machine, which may be about to join a restored cluster.
 */
export function chooseStandbys(
  set: VolumeSet,
  machines: Machines,
  candidates: readonly string[],
): string[] {
  const wanted = set.policy.copies - 1
  const counted = countedStandbys(set, machines)
  const chosen = [...counted, ...newStandbys(set, machines, candidates, counted)]
  const isComplete =
    chosen.length === wanted && chosen.every((id) => copyOn(machines, id, set.id) !== undefined)
  const others = copiesFirst(set, machines).filter(
    (id) => !chosen.includes(id) && machines.machine(id)?.status !== 'left',
  )
  return [...chosen, ...(isComplete ? [] : others.slice(0, wanted + 1))]
}

/** A replacement is over when its outgoing standby is gone, or no other can take its place. */
export function withStandbys({ outgoing, ...set }: VolumeSet, standbys: string[]): VolumeSet {
  const goesOn =
    outgoing !== undefined && standbys.includes(outgoing) && standbys.length >= set.policy.copies
  return { ...set, standbys, ...(goesOn && { outgoing }) }
}
