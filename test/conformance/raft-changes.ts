/** Converts membership changes from and to the format of etcd-io/raft's interaction scripts. */
import type { MemberChange, MemberStep } from '../../src/core/raft/types.ts'

/**
 * Converts a change. In etcd's second format, `ConfChangeV2`, a change is joint if it has several steps
 * or if its `transition` is not `auto`.
 */
export function changeOf(
  steps: readonly MemberStep[],
  isV1: boolean,
  transition: string,
): MemberChange {
  if (isV1) return { kind: 'simple', steps }
  if (transition === 'auto' && steps.length === 0) return { kind: 'leaveJoint' }
  if (transition === 'auto' && steps.length === 1) return { kind: 'simple', steps }
  return { kind: 'enterJoint', steps, autoLeave: transition !== 'explicit' }
}

/** Formats the proposal as in etcd's log. */
export function describeProto(steps: readonly MemberStep[], transition: string): string {
  const names = {
    addVoter: 'ConfChangeAddNode',
    addLearner: 'ConfChangeAddLearnerNode',
    remove: 'ConfChangeRemoveNode',
    update: 'ConfChangeUpdateNode',
  } as const
  const kind = transition.charAt(0).toUpperCase() + transition.slice(1)
  const changes = steps.map((step) => `changes:{type:${names[step.kind]} node_id:${step.id}}`)
  return [`transition:ConfChangeTransition${kind}`, ...changes].join(' ')
}
