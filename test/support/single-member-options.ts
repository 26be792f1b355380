/** Options for the local replica of a cluster with a single member. */
import type { LocalReplicaOptions } from '../../src/node/replica/local-replica.ts'

export const singleMemberOptions = {
  connections: () => {
    throw new Error('a single member has no peers')
  },
  knownMembers: () => [],
  leaderLeases: () => undefined,
  onLeadership: () => undefined,
  onCommand: () => undefined,
} satisfies Partial<LocalReplicaOptions>
