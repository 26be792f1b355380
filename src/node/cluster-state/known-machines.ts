/** The summaries of all machines. The parts of a node share this view, because each further copy would burden a member. */
import { memoize } from '../../base/collections/memoize.ts'
import { machineSummaries, type MachineSummary } from '../../core/records/summaries.ts'
import { RecordView } from './record-view.ts'

export class KnownMachines extends RecordView<MachineSummary, [machineId: string]> {
  /** Called after each change. */
  readonly listeners = new Set<() => void>()

  constructor() {
    super(machineSummaries, () => this.listeners.forEach((listener) => listener()))
  }

  /** The number of machines that send heartbeats. */
  get readyCount(): number {
    return this.readyIds.length
  }

  get readyIds(): readonly string[] {
    return readyIdsOf(this.values)
  }

  hasAddress(address: string): boolean {
    return addressesOf(this.values).has(address)
  }
}

type All = readonly MachineSummary[]
const readyIdsOf = memoize((all: All) =>
  all.filter(({ status }) => status === 'ready').map(({ id }) => id),
)
const addressesOf = memoize((all: All) => new Set(all.map(({ address }) => address)))
