/** A committed entry never changes, and a majority of the voters has it. */
import type { MemberId } from '../../../src/base/ids.ts'
import type { RaftStatus } from '../../../src/core/raft/types.ts'
import type { Member } from '../../../src/node/replica/member/member.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

const name = 'committed entries'

export function committedEntries(cluster: SimulatedCluster): Invariant {
  const { raftLogs } = cluster
  const terms = new Map<number, number>()
  const checkedUpto = new WeakMap<Member, number>()
  const configs = new WeakMap<Member, RaftStatus['config']>()
  return {
    name,
    logChanged: ({ member, status }) => {
      const { commit, config } = status
      const from = (checkedUpto.get(member) ?? status.firstIndex - 1) + 1
      // Entries that were committed under the previous configuration are not checked against the current
      // voters.
      const isConfigUnchanged = configs.get(member) === config
      for (let at = from; at <= commit; at += 1) {
        const term = raftLogs.termOf(member.id, at)
        if (term === undefined) continue
        const knownTerm = terms.get(at)
        const text = (): string =>
          `member ${member.id} has committed entry ${at} of term ${term}, not of ${knownTerm}`
        assertHolds(knownTerm === undefined || knownTerm === term, name, text)
        if (knownTerm !== undefined) continue
        terms.set(at, term)
        if (isConfigUnchanged && status.role === 'leader')
          requireMajority(cluster, config, at, term)
      }
      checkedUpto.set(member, commit)
      configs.set(member, config)
    },
  }
}

/**
 * Asserts that a majority of the voters has the entry. A voter that is down is assumed to have it, because it may have
 * stored the entry before it stopped.
 */
function requireMajority(
  cluster: SimulatedCluster,
  config: RaftStatus['config'],
  at: number,
  term: number,
): void {
  const holdsEntry = (id: MemberId): boolean => {
    const member = cluster.machineOfMember(id)?.process?.core?.memberStore?.member
    if (member === undefined) return true
    cluster.raftLogs.readChanges(member)
    return cluster.raftLogs.contains(id, at, term)
  }
  for (const voters of [config.voters, config.outgoing]) {
    const holders = voters.filter(holdsEntry)
    const text = (): string =>
      `entry ${at} of term ${term} is committed, and of voters ${voters.join(' ')} only ${holders.join(' ')} have it`
    assertHolds(voters.length === 0 || 2 * holders.length > voters.length, name, text)
  }
}
