/**
 * Finds containers whose addresses are outside this machine's subnet. The leader changes a subnet when it knows of no
 * container in it, but one may be starting at that moment. Nothing in the overlay reaches it, so the agent replaces it.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { isContainerAddress } from '../../../core/network/subnets.ts'
import { ownerOf } from '../../../core/reconcile/labels.ts'
import { overlaySubnets } from '../../../core/records/keyspace.ts'
import { readRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import { type RetryContext, retryUntilDone } from '../retry.ts'
import type { OverlayStatus } from './machine-overlay.ts'

export interface StrandedContainersOptions extends RetryContext {
  readonly machineId: string
  readonly store: RecordReader
  readonly status: () => OverlayStatus
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
  readonly onStranded: () => void
}

export class StrandedContainers {
  readonly #options: StrandedContainersOptions
  readonly #task = new CoalescedTask(() =>
    retryUntilDone(this.#options, 'cannot read the subnet of this machine', () => this.#confirm()),
  )
  #ids: ReadonlySet<string> = new Set()

  constructor(options: StrandedContainersOptions) {
    this.#options = options
  }

  get ids(): ReadonlySet<string> {
    return this.#ids
  }

  /** Call this when the containers or the subnet may have changed. */
  check(): void {
    if (this.#suspects().some(({ id }) => !this.#ids.has(id))) this.#task.request()
  }

  #suspects(): readonly ContainerFacts[] {
    const status = this.#options.status()
    if (status.kind !== 'ready') return []
    const containers = this.#options.lastContainerList() ?? []
    return containers.filter((each) => each.state === 'running' && isOutside(status.subnet, each))
  }

  /** The subnet that a node has read from its own copy of the store may be older than its containers. */
  async #confirm(): Promise<true> {
    const { store, machineId, log, onStranded } = this.#options
    const suspects = this.#suspects()
    const subnet = (await readRecord(store, overlaySubnets, machineId))?.value.subnet
    if (subnet === undefined) return true
    // A container that has ended meanwhile keeps its result.
    const running = new Set(this.#suspects().map(({ id }) => id))
    const stranded = suspects.filter((each) => running.has(each.id) && isOutside(subnet, each))
    const added = stranded.filter(({ id }) => !this.#ids.has(id)).map(({ name }) => name)
    this.#ids = new Set(stranded.map(({ id }) => id))
    if (added.length === 0) return true
    log.warn('replacing containers of an earlier subnet', { subnet, containers: added.join() })
    onStranded()
    return true
  }
}

function isOutside(subnet: string, container: ContainerFacts): boolean {
  const address = ownerOf(container)?.overlay?.address
  return address !== undefined && !isContainerAddress(subnet, address)
}
