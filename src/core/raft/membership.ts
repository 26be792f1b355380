/**
 * Changes of membership. The leader checks a change when it is proposed. Each member puts the
 * change into force when it applies the entry.
 *
 * Source: Ongaro's thesis, chapter 4, and the correction of 2015: a leader makes no change before it has
 * committed an entry of its own term. Here the leader waits until it has applied all entries that
 * were in its log when it was elected.
 */
import { assert } from '../../base/assert.ts'
import { noMember, type Index, type MemberId } from '../../base/ids.ts'
import { changeConfig, isJoint, isLearner, isVoter, memberIds } from './config.ts'
import { describeConfig } from './describe.ts'
import { appendToLog, broadcastAppend, maybeCommit, maybeSendAppend } from './replication.ts'
import type { Progress } from './progress.ts'
import { becomeFollower } from './roles.ts'
import type { RaftState } from './state.ts'
import type { ConfState, DropReason, Entry, MemberChange } from './types.ts'

/** Returns why `change` must not be appended to the log now, or undefined if it is allowed. */
export function reasonToRefuseChange(
  state: RaftState,
  change: MemberChange,
): DropReason | undefined {
  const { log, config, pendingConfigIndex } = state
  assert(state.role === 'leader', 'only a leader checks configuration changes')
  if (state.options.disableMemberChangeValidation) return undefined
  const refuse = (reason: DropReason, detail: string): DropReason => {
    state.trace(
      'info',
      () => `${state.id} ignoring conf change at config ${describeConfig(config)}: ${detail}`,
    )
    return reason
  }
  if (pendingConfigIndex > log.applied) {
    return refuse(
      'memberChangePending',
      `possible unapplied conf change at index ${pendingConfigIndex} (applied to ${log.applied})`,
    )
  }
  if (isJoint(config) && change.kind !== 'leaveJoint') {
    return refuse('memberChangeInvalid', 'must transition out of joint config first')
  }
  if (!isJoint(config) && change.kind === 'leaveJoint') {
    return refuse('memberChangeInvalid', 'not in joint state; refusing empty conf change')
  }
  // All earlier changes are applied, so this change will be applied to exactly this configuration.
  const result = changeConfig(config, change)
  return result.ok ? undefined : refuse('memberChangeInvalid', result.reason)
}

/**
 * Applies the configuration changes among `entries`, which the state machine has already applied.
 */
export function applyChanges(state: RaftState, entries: readonly Entry[]): void {
  for (const entry of entries) {
    if (entry.kind !== 'config') continue
    const result = changeConfig(state.config, entry.change)
    if (!result.ok) {
      // An invalid change can be committed only when validation is off. All members then
      // get the same result and skip the change.
      assert(
        state.options.disableMemberChangeValidation,
        `a committed change fits the configuration: ${result.reason}`,
      )
      continue
    }
    switchToConfig(state, result.config, entry.index)
  }
}

/** Adopts the configuration of a snapshot and resets the progress of all members. */
export function restoreConfig(state: RaftState, config: ConfState, index: Index): void {
  assert(state.role === 'follower', 'only followers take snapshots')
  state.progress = new Map()
  switchToConfig(state, config, index)
}

function switchToConfig(state: RaftState, config: ConfState, index: Index): void {
  state.config = config
  trackMembers(state)
  state.otherEffects.push({ kind: 'configChanged', config, index })
  state.trace('info', () => `${state.id} switched to configuration ${describeConfig(config)}`)
  state.check()
  if (state.role !== 'leader') return
  if (!isVoter(config, state.id)) {
    // The leader is no longer a voter. Unless it steps down, it keeps leading a quorum to which it does not belong.
    if (state.options.stepDownOnRemoval) becomeFollower(state, state.term, noMember)
    return
  }
  replicateToNewConfig(state)
  // Cancel a leadership transfer whose target is no longer a voter, because the target cannot be elected.
  if (state.transferTarget !== noMember && !isVoter(config, state.transferTarget)) {
    state.transferTarget = noMember
  }
}

/**
 * Commits entries that the new quorum already has, and sends the log to new members. A smaller quorum may be able to
 * commit entries that the old quorum could not.
 */
function replicateToNewConfig(state: RaftState): void {
  if (maybeCommit(state)) {
    broadcastAppend(state)
    return
  }
  for (const id of state.others) maybeSendAppend(state, state.progressOf(id), false)
}

/** Tracks the progress of exactly the current members. Existing members keep their progress. */
function trackMembers(state: RaftState): void {
  const previousProgress = state.progress
  state.progress = new Map()
  for (const id of memberIds(state.config)) {
    const progress = previousProgress.get(id) ?? progressOfNewMember(state, id)
    progress.learner = isLearner(state.config, id)
    state.progress.set(id, progress)
  }
  assert(state.progress.size === memberIds(state.config).length, 'each member is tracked once')
}

function progressOfNewMember(state: RaftState, id: MemberId): Progress {
  // Probing starts at the end of the log. If the new member does not have that entry, it rejects
  // the append and reports what its log contains.
  const progress = state.newProgress(id, Math.max(state.log.lastIndex, 1) as Index)
  // Treat the new member as active. Otherwise the leader might step down at the next quorum check, before it has
  // contacted the new member.
  progress.recentlyActive = true
  return progress
}

/** Makes the leader leave a joint configuration when the change that began it set `autoLeave`. */
export function maybeAutoLeave(state: RaftState): void {
  const { config, log, pendingConfigIndex } = state
  if (state.role !== 'leader' || !config.autoLeave || log.applied < pendingConfigIndex) return
  // Nothing enters the log while leadership is being transferred. The next tick tries again.
  if (state.transferTarget !== noMember || !state.progress.has(state.id)) return
  assert(isJoint(config), 'the configuration is joint')
  const [entry] = appendToLog(state, [{ kind: 'config', change: { kind: 'leaveJoint' } }])
  state.pendingConfigIndex = (entry as Entry).index
  broadcastAppend(state)
  state.trace(
    'info',
    () => 'initiating automatic transition out of joint configuration ' + describeConfig(config),
  )
}
