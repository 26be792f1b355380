/**
 * Cluster configurations, and the changes of membership that lead from one to the next. These are
 * pure functions: they depend on neither replication progress nor time.
 *
 * Source: Ongaro's thesis, chapter 4; tested against etcd-io/raft's confchange scripts.
 */
import { memoize } from '../../base/collections/memoize.ts'
import { assert, assertNever } from '../../base/assert.ts'
import { noMember, type MemberId } from '../../base/ids.ts'
import type { ConfState, MemberChange, MemberStep } from './types.ts'

export const emptyConfig: ConfState = {
  voters: [],
  outgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
}

/** A configuration with these voters and nothing else. */
export const configOfVoters = (...voters: readonly MemberId[]): ConfState => ({
  ...emptyConfig,
  voters: sorted(voters),
})

export const isJoint = (config: ConfState): boolean => config.outgoing.length > 0

/** The ids of all members that receive the log, in ascending order. Memoized, because every message needs them. */
export const memberIds = memoize((config: ConfState): readonly MemberId[] =>
  sorted([...config.voters, ...config.outgoing, ...config.learners]),
)

/** Whether `id` is a voter. The outgoing voters of a joint configuration are still voters. */
export const isVoter = (config: ConfState, id: MemberId): boolean =>
  config.voters.includes(id) || config.outgoing.includes(id)

export const isLearner = (config: ConfState, id: MemberId): boolean => config.learners.includes(id)

/**
 * The new configuration, or the reason why the change is invalid. The reason is shown to operators, and test scripts
 * compare its exact text.
 */
export type ChangeResult =
  | { readonly ok: true; readonly config: ConfState }
  | { readonly ok: false; readonly reason: string }

const refusedChange = (reason: string): ChangeResult => ({ ok: false, reason })

/**
 * Returns the configuration after `change`. The result is deterministic: all members apply the same
 * log and get the same configuration.
 */
export function changeConfig(config: ConfState, change: MemberChange): ChangeResult {
  assertConfig(config)
  const result = applyChange(config, change)
  if (result.ok) assertConfig(result.config)
  return result
}

function applyChange(config: ConfState, change: MemberChange): ChangeResult {
  switch (change.kind) {
    case 'simple':
      return simpleChange(config, change.steps)
    case 'enterJoint':
      return enterJoint(config, change.steps, change.autoLeave)
    case 'leaveJoint':
      return leaveJoint(config)
    default:
      return assertNever(change)
  }
}

function simpleChange(config: ConfState, steps: readonly MemberStep[]): ChangeResult {
  if (isJoint(config)) return refusedChange("can't apply simple config change in joint config")
  const draft = draftOf(config)
  for (const step of steps) applyStep(draft, step)
  if (draft.voters.size === 0) return refusedChange('removed all voters')
  const oldVoters = new Set(config.voters)
  // If two configurations differ by one voter, their majorities always overlap. If they differ by
  // two voters, their majorities might not overlap.
  if (oldVoters.symmetricDifference(draft.voters).size > 1) {
    return refusedChange('more than one voter changed without entering joint config')
  }
  return { ok: true, config: configOf(draft, false) }
}

function enterJoint(
  config: ConfState,
  steps: readonly MemberStep[],
  autoLeave: boolean,
): ChangeResult {
  if (isJoint(config)) return refusedChange('config is already joint')
  if (config.voters.length === 0) return refusedChange("can't make a zero-voter config joint")
  const draft = draftOf(config)
  draft.outgoing = new Set(config.voters)
  for (const step of steps) applyStep(draft, step)
  if (draft.voters.size === 0) return refusedChange('removed all voters')
  return { ok: true, config: configOf(draft, autoLeave) }
}

function leaveJoint(config: ConfState): ChangeResult {
  if (!isJoint(config)) return refusedChange("can't leave a non-joint config")
  const draft = draftOf(config)
  draft.learners = draft.learners.union(draft.learnersNext)
  draft.learnersNext = new Set()
  draft.outgoing = new Set()
  return { ok: true, config: configOf(draft, false) }
}

interface Draft {
  voters: Set<MemberId>
  outgoing: Set<MemberId>
  learners: Set<MemberId>
  learnersNext: Set<MemberId>
}

function applyStep(draft: Draft, { kind, id }: MemberStep): void {
  // etcd cancels a step by overwriting its id with `noMember`. Such a step has no effect here
  // either.
  if (id === noMember) return
  switch (kind) {
    case 'addVoter':
      draft.learners.delete(id)
      draft.learnersNext.delete(id)
      draft.voters.add(id)
      return
    case 'addLearner':
      draft.voters.delete(id)
      // An outgoing voter counts in the outgoing majority until the cluster leaves the joint
      // configuration. It becomes a learner only then, because a member is never voter and learner
      // at the same time.
      if (draft.outgoing.has(id)) draft.learnersNext.add(id)
      else draft.learners.add(id)
      return
    case 'remove':
      draft.voters.delete(id)
      draft.learners.delete(id)
      draft.learnersNext.delete(id)
      return
    case 'update':
      return
    default:
      assertNever(kind)
  }
}

const draftOf = (config: ConfState): Draft => ({
  voters: new Set(config.voters),
  outgoing: new Set(config.outgoing),
  learners: new Set(config.learners),
  learnersNext: new Set(config.learnersNext),
})

const configOf = (draft: Draft, autoLeave: boolean): ConfState => ({
  voters: sorted(draft.voters),
  outgoing: sorted(draft.outgoing),
  learners: sorted(draft.learners),
  learnersNext: sorted(draft.learnersNext),
  autoLeave,
})

const sorted = (ids: Iterable<MemberId>): readonly MemberId[] =>
  [...new Set(ids)].toSorted((a, b) => a - b)

/** Asserts the invariants of `ConfState`. */
export function assertConfig(config: ConfState): void {
  const fault = brokenInvariantOf(config)
  assert(fault === undefined, fault ?? '')
}

/**
 * Returns the broken invariant of `ConfState`, or undefined if all hold. Used to validate configurations received
 * from another member.
 */
export function brokenInvariantOf(config: ConfState): string | undefined {
  const { voters, outgoing, learners, learnersNext, autoLeave } = config
  if (![voters, outgoing, learners, learnersNext].every(isAscending)) {
    return 'member lists ascend from 1'
  }
  if (learners.some((id) => isVoter(config, id))) {
    return 'a learner is not a voter at the same time'
  }
  if (!learnersNext.every((id) => outgoing.includes(id))) {
    return 'only an outgoing voter becomes a learner later'
  }
  if (learnersNext.some((id) => voters.includes(id))) {
    return 'a remaining voter does not become a learner'
  }
  if (autoLeave && !isJoint(config)) return 'only a joint configuration has autoLeave'
  return undefined
}

/** Whether both configurations are equal. Both must satisfy the invariants of `ConfState`. */
export const isSameConfig = (config: ConfState, other: ConfState): boolean =>
  config.autoLeave === other.autoLeave &&
  isSameList(config.voters, other.voters) &&
  isSameList(config.outgoing, other.outgoing) &&
  isSameList(config.learners, other.learners) &&
  isSameList(config.learnersNext, other.learnersNext)

const isSameList = (list: readonly MemberId[], other: readonly MemberId[]): boolean =>
  list.length === other.length && list.every((id, at) => id === other[at])

const isAscending = (list: readonly MemberId[]): boolean =>
  list.every((id, at) => id > (list[at - 1] ?? noMember))
