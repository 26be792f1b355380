/** Chooses the machine for the second copy of a job's results while no second member is ready. */
import type { MachineRecord } from '../records/schemas.ts'

/** Enough for a reboot. After this time, a machine that is lost no longer keeps a job waiting. */
export const waitsForSecondCopyMs = 300_000
/** One attempt asks at most this many machines with a disk, and this many without. */
const candidatesMax = 2

export type SecondCopy =
  /** The machines to ask, in this order. The list is not empty. */
  | { readonly kind: 'copy'; readonly candidates: readonly string[] }
  /** No machine is ready, but this one may come back soon. */
  | { readonly kind: 'wait'; readonly machineName: string }
  /** The leader's machine is a cluster of one. */
  | { readonly kind: 'none' }

type Machine = Pick<MachineRecord, 'id' | 'name' | 'status' | 'statusSinceMs' | 'durable' | 'power'>

/**
 * `others` are the machines that support jobs, except the leader's. `nowMs` is on the wall clock. `turn` is any whole number from 0: different
 * turns spread the copies, which matters because a machine without a disk keeps them in memory.
 */
export function chooseSecondCopy(
  others: readonly Machine[],
  { nowMs, turn }: { readonly nowMs: number; readonly turn: number },
): SecondCopy {
  const candidates = [true, false].flatMap((hasDisk) => {
    const ready = others.filter(({ status, durable }) => status === 'ready' && durable === hasDisk)
    const first = turn % ready.length
    return [...ready.slice(first), ...ready.slice(0, first)].slice(0, candidatesMax)
  })
  if (candidates.length > 0) return { kind: 'copy', candidates: candidates.map(({ id }) => id) }
  // The distance counts in both directions, so that a clock that was set back cannot prolong the wait without bound.
  const awaited = others.find(
    ({ status, statusSinceMs, power }) =>
      status === 'lost' &&
      power === undefined &&
      Math.abs(nowMs - statusSinceMs) < waitsForSecondCopyMs,
  )
  return awaited === undefined ? { kind: 'none' } : { kind: 'wait', machineName: awaited.name }
}
