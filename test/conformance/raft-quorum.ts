/**
 * Runs the test scripts in `quorum/` of etcd-io/raft: they count votes and committed indexes, in simple and joint
 * configurations.
 */
import type { MemberId } from '../../src/base/ids.ts'
import { describeVoterIndexes } from './raft-text.ts'
import {
  voterIds,
  jointIndex,
  jointVote,
  majorityIndex,
  majorityVote,
  type JointConfig,
} from '../../src/core/raft/quorum.ts'
import { argOf, UnknownCommand, type Command } from './script.ts'

const voteNames = { won: 'VoteWon', lost: 'VoteLost', pending: 'VotePending' } as const

/**
 * Runs one command. Commands do not depend on each other. `cfg` lists the voters. `cfgj` lists the outgoing
 * voters of a joint configuration; `cfgj=zero` is a joint configuration without outgoing voters.
 */
export function runQuorumCommand(command: Command): string {
  const voters = ids(argOf(command, 'cfg'))
  const second = argOf(command, 'cfgj')
  const joint = second !== undefined
  const configuration = { voters, outgoing: second?.[0] === 'zero' ? [] : ids(second) }
  switch (command.name) {
    case 'vote':
      return voteOf(command, configuration, joint)
    case 'committed':
      return committedOf(command, configuration, joint)
    default:
      throw new UnknownCommand(command.name)
  }
}

const ids = (values: readonly string[] | undefined): readonly MemberId[] =>
  [...new Set((values ?? []).map((value) => Number(value) as MemberId))].toSorted((a, b) => a - b)

/**
 * Returns the values of the argument `key` by member id, or an error text if there are too many or too few values. The
 * values are in the order in which the ids first appear in the configurations. `_` means that the member has
 * no value.
 */
function byId(command: Command, key: string): Map<MemberId, string> | string {
  const named = [...(argOf(command, 'cfg') ?? []), ...(argOf(command, 'cfgj') ?? [])]
  const order = [...new Set(named.filter((name) => name !== 'zero'))].map(Number)
  const values = argOf(command, key) ?? []
  if (values.length !== order.length) {
    const sorted = order.toSorted((a, b) => a - b)
    const shownValues = values.map((value) => (value === '_' ? '0' : value))
    return (
      `error: mismatched input (explicit or _) for voters [${sorted.join(' ')}]: ` +
      `[${shownValues.join(' ')}]`
    )
  }
  const known = order.map((id, i) => [id as MemberId, values[i] as string] as const)
  return new Map(known.filter(([, value]) => value !== '_'))
}

function voteOf(command: Command, configuration: JointConfig, joint: boolean): string {
  const values = byId(command, 'votes')
  if (typeof values === 'string') return values
  const votes = new Map([...values].map(([id, value]) => [id, value === 'y'] as const))
  const result = joint ? jointVote(configuration, votes) : majorityVote(configuration.voters, votes)
  // The order of the two configurations must not matter. If it does, the output shows both results.
  const swappedResult = jointVote(
    { voters: configuration.outgoing, outgoing: configuration.voters },
    votes,
  )
  return (
    voteNames[result] +
    (joint && swappedResult !== result ? ` <-- ${voteNames[swappedResult]}` : '')
  )
}

function committedOf(command: Command, configuration: JointConfig, joint: boolean): string {
  const values = byId(command, 'idx')
  if (typeof values === 'string') return values
  const indexOf = (id: MemberId): number | undefined =>
    values.has(id) ? Number(values.get(id)) : undefined
  const index = joint
    ? jointIndex(configuration, indexOf)
    : majorityIndex(configuration.voters, indexOf)
  const swapped = { voters: configuration.outgoing, outgoing: configuration.voters }
  const swappedIndex = joint ? jointIndex(swapped, indexOf) : index
  const format = (value: number): string => (value === Infinity ? '∞' : String(value))
  const described = describeVoterIndexes(configuration, indexOf)
  if (voterIds(configuration).length === 0) return described + format(index)
  return described + format(index) + (swappedIndex === index ? '' : ` <-- ${format(swappedIndex)}`)
}
