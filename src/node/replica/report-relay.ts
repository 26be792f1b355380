/** Passes the reports of agents on to the leader, so that the leader needs no connection to each machine. */
import { Counts } from '../../base/collections/counts.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { TokenBucket } from '../../base/concurrency/token-bucket.ts'
import { JangadaError } from '../../base/errors.ts'
import { type MachineId, machineId } from '../../base/ids.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { notLeaderError } from './errors.ts'
import {
  acceptReports,
  relayReportCall,
  type ReportBatch,
  reportCall,
  type ReportReceipt,
} from './report-messages.ts'

/** An agent has one batch in flight, and a few more if it has given up on them. Further ones are refused. */
const inFlightPerMachineMax = 8
const warningsPerSecond = 1 / 10

export type LeaderReportHandler = (machine: MachineId, batch: ReportBatch) => Promise<ReportReceipt>

export interface ReportRelayOptions {
  readonly forwarder: Pick<Forwarder, 'callLeader'>
  readonly clock: Clock
  readonly log: Log
  /** Undefined while this member does not lead. */
  readonly handleAsLeader: () => LeaderReportHandler | undefined
}

export class ReportRelay {
  readonly #options: ReportRelayOptions
  /** The batches of each machine. Invariant: at most `inFlightPerMachineMax`. */
  readonly #inFlight = new Counts<string>()
  readonly #warnings: TokenBucket

  constructor(options: ReportRelayOptions) {
    this.#options = options
    this.#warnings = new TokenBucket(warningsPerSecond, 1, options.clock.monotonicMs())
  }

  handlers(): readonly Handler[] {
    return [
      handle(reportCall, (batch, { peer }) => this.receive(peer.machineId, batch)),
      handle(relayReportCall, ({ machine, batch }) => {
        const handleReports = this.#options.handleAsLeader()
        if (handleReports === undefined) throw notLeaderError()
        return handleReports(machineId(machine), batch)
      }),
    ]
  }

  /** `machine` is the identity in the agent's certificate. Rejects with JGD_OVERLOADED, or like `callLeader`. */
  async receive(machine: string, batch: ReportBatch): Promise<ReportReceipt> {
    if (this.#inFlight.get(machine) >= inFlightPerMachineMax)
      throw new JangadaError('JGD_OVERLOADED', 'too many reports of this machine are waiting')
    this.#inFlight.increment(machine)
    try {
      const request = { machine, batch: this.#accept(machine, batch) }
      return await this.#options.forwarder.callLeader(relayReportCall, request)
    } finally {
      this.#inFlight.decrement(machine)
    }
  }

  /** Copies only the known fields and the valid reports. */
  #accept(machine: string, batch: ReportBatch): ReportBatch {
    const { clock, log } = this.#options
    const reports = acceptReports(batch.reports)
    const dropped = batch.reports.length - reports.length
    if (dropped > 0 && this.#warnings.take(clock.monotonicMs()))
      log.warn('dropped unit states that are invalid or too large', { machine, dropped })
    const { run, sequence } = batch.position
    return { position: { run, sequence }, bootId: batch.bootId, reports }
  }
}
