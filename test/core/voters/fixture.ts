/**
 * Creates machines and members with small ids, and applies the steps that `decideVoters` returns.
 */
import { assertNever } from '../../../src/base/assert.ts'
import { machineId, type MemberId, memberId } from '../../../src/base/ids.ts'
import { decideVoters } from '../../../src/core/voters/decide.ts'
import type {
  VoterMachine,
  VoterMember,
  VotersStep,
  VotersView,
} from '../../../src/core/voters/view.ts'

export const machine = (n: number, extra: Partial<VoterMachine> = {}): VoterMachine => {
  const id = machineId(n.toString(16).padStart(32, '0'))
  return {
    id,
    name: `n${n}`,
    status: 'ready',
    sinceMs: 0,
    mayVote: true,
    canStartMember: true,
    inBackoff: false,
    flaps: false,
    durable: true,
    domain: id,
    preference: 'auto',
    reportedMemberId: undefined,
    ...extra,
  }
}

export const member = (id: number, on: number, extra: Partial<VoterMember> = {}): VoterMember => ({
  id: memberId(id),
  machine: machine(on).id,
  caughtUp: true,
  stalled: false,
  match: 100,
  ...extra,
})

export const ids = (...list: readonly number[]): MemberId[] => list.map((id) => memberId(id))

/** Builds a view with member n on machine n for each n in `voters`. The first voter is the leader. */
export function viewOf(
  voters: readonly number[],
  machines: readonly VoterMachine[],
  extra: Partial<VotersView> = {},
): VotersView {
  return {
    nowMs: 1000,
    self: memberId(voters[0] as number),
    desiredVoterCount: 3,
    voters: ids(...voters),
    outgoing: [],
    learners: [],
    members: voters.map((n) => member(n, n)),
    machines,
    ...extra,
  }
}

/** The view after `step` has succeeded. */
export function applyStep(view: VotersView, step: VotersStep, nextId: number): VotersView {
  switch (step.kind) {
    case 'none':
      return view
    case 'deleteRecord':
      return { ...view, members: view.members.filter(({ id }) => id !== step.member) }
    case 'transfer':
      return { ...view, self: step.to }
    case 'addLearner': {
      const id = memberId(nextId)
      const added = { id, machine: step.machine, caughtUp: true, stalled: false, match: 100 }
      return {
        ...view,
        learners: [...view.learners, id],
        members: [...view.members, added],
        machines: view.machines.map((each) =>
          each.id === step.machine ? { ...each, reportedMemberId: undefined } : each,
        ),
      }
    }
    case 'change': {
      const removedIds = [...step.demote, ...step.remove]
      const voters = [...view.voters.filter((id) => !removedIds.includes(id)), ...step.add]
      const learners = [
        ...view.learners.filter((id) => !step.add.includes(id) && !step.remove.includes(id)),
        ...step.demote,
      ]
      return { ...view, voters: voters.toSorted((a, b) => a - b), learners }
    }
    default:
      return assertNever(step)
  }
}

/** Applies steps until there are none. Throws after too many steps. */
export function settle(
  from: VotersView,
  onStep: (before: VotersView, step: VotersStep, after: VotersView) => void = () => undefined,
): VotersView {
  let view = from
  for (let at = 0; at < 100; at += 1) {
    const step = decideVoters(view)
    if (step.kind === 'none') return view
    const after = applyStep(view, step, 1000 + at)
    onStep(view, step, after)
    view = after
  }
  throw new Error('the steps never end')
}
