/** Accepts proposals and changes of membership into the log, or drops them with a reason. */
import { assert } from '../../base/assert.ts'
import { noMember } from '../../base/ids.ts'
import { entryBytes } from './entries.ts'
import { reasonToRefuseChange } from './membership.ts'
import { appendToLog, broadcastAppend, type EntryBody } from './replication.ts'
import type { RaftState } from './state.ts'
import type { DropReason, Entry, MemberChange, Proposal, ProposalId } from './types.ts'

export function propose(state: RaftState, proposals: readonly Proposal[]): void {
  assert(proposals.length > 0, 'there are entries to propose')
  const accepted: { readonly proposalId: ProposalId; readonly body: EntryBody }[] = []
  let bytes = state.uncommittedBytes
  for (const { proposalId, data } of proposals) {
    const body = { kind: 'normal', data } as const
    const size = sizeOf(body)
    const reason = reasonToRefuseProposals(state) ?? exceededLimit(state, data.length, bytes, size)
    if (reason !== undefined) {
      state.otherEffects.push({ kind: 'proposalDropped', proposalId, reason })
      continue
    }
    bytes += size
    accepted.push({ proposalId, body })
  }
  if (accepted.length === 0) return
  appendProposals(state, accepted)
}

export function changeMembers(
  state: RaftState,
  proposalId: ProposalId,
  change: MemberChange,
): void {
  const reason = reasonToRefuseProposals(state) ?? reasonToRefuseChange(state, change)
  if (reason !== undefined) {
    state.otherEffects.push({ kind: 'proposalDropped', proposalId, reason })
    return
  }
  // `maxUncommittedBytes` does not apply here: without this change, the cluster may be unable to commit anything.
  const [entry] = appendProposals(state, [{ proposalId, body: { kind: 'config', change } }])
  assert(entry !== undefined, 'an accepted proposal has an index')
  state.pendingConfigIndex = entry.index
}

function appendProposals(
  state: RaftState,
  accepted: readonly { readonly proposalId: ProposalId; readonly body: EntryBody }[],
): readonly Entry[] {
  const entries = appendToLog(
    state,
    accepted.map(({ body }) => body),
  )
  for (const [i, { index, term }] of entries.entries()) {
    const { proposalId } = accepted[i] as { proposalId: ProposalId }
    state.otherEffects.push({ kind: 'proposalAppended', proposalId, index, term })
  }
  broadcastAppend(state)
  return entries
}

function reasonToRefuseProposals(state: RaftState): DropReason | undefined {
  const { id, term, leader, transferTarget } = state
  if (state.role !== 'leader') {
    if (leader === noMember) {
      state.trace('info', () => `${id} no leader at term ${term}; dropping proposal`)
    }
    return 'notLeader'
  }
  if (!state.progress.has(id)) return 'removed'
  if (transferTarget === noMember) return undefined
  state.trace(
    'debug',
    () =>
      `${id} [term ${term}] transfer leadership to ${transferTarget} is in progress; ` +
      'dropping proposal',
  )
  return 'transferring'
}

function exceededLimit(
  state: RaftState,
  dataBytes: number,
  uncommittedBytes: number,
  size: number,
): DropReason | undefined {
  const { maxEntryBytes, maxUncommittedBytes } = state.options
  if (dataBytes > maxEntryBytes) return 'tooLarge'
  // An entry of any size fits when no other entry is uncommitted.
  const isAlone = uncommittedBytes === 0
  return !isAlone && uncommittedBytes + size > maxUncommittedBytes ? 'uncommittedLimit' : undefined
}

function sizeOf(body: EntryBody): number {
  return entryBytes({ ...body, index: 0, term: 0 } as Entry)
}
