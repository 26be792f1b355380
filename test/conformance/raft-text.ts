/** Prints entries, messages and quorums as the scripts of etcd-io/raft expect them. */
import { assertNever } from '../../src/base/assert.ts'
import { fromUtf8 } from '../../src/base/encoding/bytes.ts'
import { noMember, type Index, type MemberId, type Term } from '../../src/base/ids.ts'
import { describeKind } from '../../src/core/raft/describe.ts'
import { voterIds, type JointConfig } from '../../src/core/raft/quorum.ts'
import type {
  Entry,
  HardState,
  MemberStep,
  Message,
  SnapshotRef,
} from '../../src/core/raft/types.ts'

const list = (ids: readonly MemberId[]): string => ids.join(' ')

const stepLetters = {
  addVoter: 'v',
  addLearner: 'l',
  remove: 'r',
  update: 'u',
} as const satisfies Record<MemberStep['kind'], string>

/** `v1 l2 r3` */
const describeSteps = (steps: readonly MemberStep[]): string =>
  steps.map(({ kind, id }) => `${stepLetters[kind]}${id}`).join(' ')

/** `1/4 EntryNormal "foo"`: term, index, kind, content. */
export function describeEntry(entry: Entry): string {
  const position = `${entry.term}/${entry.index}`
  switch (entry.kind) {
    case 'normal':
      return `${position} EntryNormal ${JSON.stringify(fromUtf8(entry.data))}`
    case 'config': {
      const { change } = entry
      const steps = change.kind === 'leaveJoint' ? '' : describeSteps(change.steps)
      return `${position} EntryConfChangeV2${steps === '' ? '' : ` ${steps}`}`
    }
    default:
      return assertNever(entry)
  }
}

export function describeHardState({ term, vote, commit }: HardState): string {
  return `Term:${term}${vote === noMember ? '' : ` Vote:${vote}`} Commit:${commit}`
}

export function describeSnapshot({ index, term, config }: SnapshotRef): string {
  return (
    `Index:${index} Term:${term} ConfState:Voters:[${list(config.voters)}] ` +
    `VotersOutgoing:[${list(config.outgoing)}] Learners:[${list(config.learners)}] ` +
    `LearnersNext:[${list(config.learnersNext)}] AutoLeave:${config.autoLeave}`
  )
}

/** Returns one line, or several lines when the message contains several entries or a snapshot. */
export function describeMessage(
  message: Message,
  entryText: (entry: Entry) => string = describeEntry,
): string {
  const head =
    `${message.from}->${message.to} ${describeKind(message.kind)} Term:${message.term} ` +
    `Log:${describeLogPosition(message)}`
  switch (message.kind) {
    case 'append':
      return head + describeCommit(message.commit) + describeEntries(message.entries, entryText)
    case 'heartbeat':
      return head + describeCommit(message.commit)
    case 'appendRejected':
      return `${head} Rejected (Hint: ${message.hintIndex})`
    case 'voteResponse':
    case 'preVoteResponse':
      return message.granted ? head : `${head} Rejected (Hint: 0)`
    case 'snapshot':
      return `${head}\n  Snapshot: ${describeSnapshot(message.snapshot)}`
    default:
      return head
  }
}

const describeCommit = (commit: Index): string => (commit === 0 ? '' : ` Commit:${commit}`)

function describeEntries(entries: readonly Entry[], entryText: (entry: Entry) => string): string {
  const [firstEntry] = entries
  if (firstEntry === undefined) return ''
  if (entries.length === 1) return ` Entries:[${entryText(firstEntry)}]`
  return ` Entries:[\n${entries.map((entry) => `  ${entryText(entry)}\n`).join('')}]`
}

function describeLogPosition(message: Message): string {
  const position = (term: Term | 0, index: Index | 0): string => `${term}/${index}`
  switch (message.kind) {
    case 'append':
      return position(message.prevTerm, message.prevIndex)
    case 'appendAccepted':
      return position(0, message.match)
    case 'appendRejected':
      return position(message.hintTerm, message.rejected)
    case 'voteRequest':
    case 'preVoteRequest':
      return position(message.lastTerm, message.lastIndex)
    case 'readResponse':
      return position(0, message.index)
    default:
      return position(0, 0)
  }
}

/**
 * Shows the index of each voter with a bar. The bar's length is the number of voters with a lower index.
 */
export function describeVoterIndexes(
  config: JointConfig,
  indexOf: (id: MemberId) => number | undefined,
): string {
  const ids = voterIds(config)
  if (ids.length === 0) return '<empty majority quorum>'
  const countBehind = (id: MemberId): number =>
    ids.filter((other) => (indexOf(other) ?? 0) < (indexOf(id) ?? 0)).length
  const width = ids.length
  const rows = ids.map((id) => {
    const index = indexOf(id)
    const length = countBehind(id)
    const bar = index === undefined ? '?'.padEnd(width + 1) : '>'.padStart(length + 1, 'x')
    return `${bar.padEnd(width + 1)} ${String(index ?? 0).padStart(5)}    (id=${id})\n`
  })
  return `${' '.repeat(width)}    idx\n${rows.join('')}`
}
