/** The view of the machines that `ClusterCore` gives to the other parts of a node. */
import { follow, type FollowOptions } from '../../src/node/cluster-state/follow.ts'
import { KnownMachines } from '../../src/node/cluster-state/known-machines.ts'

export function followMachines(
  context: Pick<FollowOptions, 'store' | 'clock' | 'log' | 'signal'>,
): KnownMachines {
  const copy = new KnownMachines()
  void follow({ ...context, range: copy.kind.range, copy })
  return copy
}
