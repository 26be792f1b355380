/** The dependencies of the leader's job controller. */
import type { EndedInstances } from '../../../core/jobs/results.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { Crypto } from '../../../ports/crypto.ts'
import type { Blobs } from '../../blobs/blobs.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import type { MemberClocks } from '../member-clocks.ts'
import type { ImageChecks } from '../rollout/image-checks.ts'

export type JobBlobs = Pick<Blobs, 'receive' | 'replicate' | 'copyToOneOf' | 'read'>

export interface JobsContext extends Omit<ControllerContext, 'store'> {
  readonly store: Pick<StoreAccess, 'range' | 'watch' | 'transact'>
  readonly leaderTerm: LeaderTerm
  /** Deadlines and retention times use this time, because the leader's own clock may be wrong. */
  readonly memberClocks: Pick<MemberClocks, 'wallMs'>
  readonly imageChecks: Pick<ImageChecks, 'areNeeded' | 'commonArchitectures'>
  readonly blobs: JobBlobs
  readonly crypto: Pick<Crypto, 'hmacSha256' | 'aes256Ctr'>
  /** The machine of the leader. */
  readonly machineId: string
  readonly machine: (id: string) => MachineRecord | undefined
  readonly machines: () => readonly MachineRecord[]
  /** Asks the machine's agent which instances have ended. Rejects if it does not answer. */
  readonly askAgent: (machine: string) => Promise<EndedInstances>
  /** The total number of CPUs of the machines that are ready and not drained. */
  readonly schedulableCpuCount: () => number
  /** The number of members whose machines are ready. */
  readonly readyMembers: () => number
}
