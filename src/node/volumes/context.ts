/** What the parts that handle a machine's volume data share. */
import type { ClusterId, MachineId, Revision } from '../../base/ids.ts'
import type { PinnedImage } from '../../base/units/image-digests.ts'
import { volumeOperations, volumeSets } from '../../core/records/keyspace.ts'
import type { KeyValue, StoreEvent } from '../../core/store/types.ts'
import type { Clock } from '../../ports/clock.ts'
import type { VolumeStore } from '../../ports/engine/volume-store.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import type { RangeCopy } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'

export interface VolumeAgentOptions {
  readonly clusterId: ClusterId
  readonly machineId: MachineId
  /** The parts of `ClusterCore` that are needed. */
  readonly core: {
    readonly store: StoreAccess
    readonly connections: Pick<PeerConnections, 'openTransferTo'>
    isRestrictedWorker(peer: PeerIdentity): boolean
  }
  readonly data: VolumeStore
  /** Gets a container image if the machine lacks it. Never rejects, but resolves with the cause of a failure. */
  readonly fetchImage: (
    image: string,
    signal: AbortSignal,
    pin?: PinnedImage,
  ) => Promise<string | undefined>
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  readonly signal: AbortSignal
}

/**
 * The sets and the operations, at one revision. The copy begins with a linearizable read, and the machine changes its data
 * only as the copy says. So the copy may lag, but is never older than the data.
 */
export class VolumePlans implements RangeCopy {
  readonly sets = new RecordView(volumeSets, () => {})
  readonly operations = new RecordView(volumeOperations, () => {})
  readonly #onChange: () => void

  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  reset(items: readonly KeyValue[], at: Revision): void {
    for (const view of [this.sets, this.operations]) view.reset(items, at)
    this.#onChange()
  }

  change(events: readonly StoreEvent[], at: Revision): void {
    for (const view of [this.sets, this.operations]) view.change(events, at)
    this.#onChange()
  }
}

export interface VolumeContext extends VolumeAgentOptions {
  readonly plans: VolumePlans
}
