/** The dependencies that the functions in this folder share. */
import type { ClusterId, MachineId } from '../../base/ids.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Crypto } from '../../ports/crypto.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { RecordStore } from '../cluster-state/record-access.ts'
import type { RefusalLog } from './refusals.ts'
import type { ClusterKeys } from './cluster-keys.ts'

export interface EnrolContext {
  readonly clusterId: ClusterId
  /** This machine. */
  readonly machineId: MachineId
  readonly store: RecordStore
  readonly crypto: Crypto
  readonly clock: Clock
  readonly entropy: Entropy
  readonly clusterKeys: ClusterKeys
  readonly refusals: RefusalLog
}
