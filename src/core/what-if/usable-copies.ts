/** A copy grows too old for a failover without any change of the records, and its report changes with each round. */
import { bundleLoss, type Situation } from '../volumes/begin.ts'
import { readyCopies } from '../volumes/standbys.ts'

/**
 * Lists the copies that could take over if their owner lost power at `nowMs`, and was declared lost after `lostMs`. A
 * prediction holds only while this text stays the same.
 */
export function usableCopies(
  situations: readonly Situation[],
  lostMs: number,
  now?: Pick<Situation, 'nowMs' | 'report'>,
): string {
  return situations.map((situation) => usableCopiesOf({ ...situation, ...now }, lostMs)).join(';')
}

function usableCopiesOf(situation: Situation, lostMs: number): string[] {
  const [set] = situation.sets
  const owner = situation.machine(set?.owner ?? '')
  if (set === undefined || owner === undefined) return []
  const { afterMs = 0, maxLossMs = Infinity } = set.policy.failover ?? {}
  const statusSinceMs = situation.nowMs + lostMs
  const lost =
    owner.status === 'ready' ? ({ ...owner, status: 'lost', statusSinceMs } as const) : owner
  const after = { ...situation, machine: () => lost, nowMs: statusSinceMs + afterMs }
  return readyCopies(set, situation)
    .filter(({ snapshot }) => bundleLoss(after, snapshot).lossMs <= maxLossMs)
    .map(({ machine }) => machine)
    .toSorted()
}
