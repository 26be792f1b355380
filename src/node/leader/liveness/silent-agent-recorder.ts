/**
 * For each machine with the status `left`, records whether its agent still sends heartbeats. The machine may
 * still be stopping its units. If its agent is silent, nothing reports what still runs there. The operator
 * then has to make sure that the machine is switched off, and to run `jangada machine rm MACHINE --force`.
 */
import { describeError } from '../../../base/errors.ts'
import { machineId } from '../../../base/ids.ts'
import { isAgentSilent } from '../../../core/liveness/silent-agent.ts'
import type { HeartbeatTable } from '../../../core/liveness/heartbeat-table.ts'
import { machines } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import type { RecordView } from '../../cluster-state/record-view.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'

export interface SilentAgentRecorderOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly table: HeartbeatTable
}

export class SilentAgentRecorder {
  readonly #options: SilentAgentRecorderOptions
  #isWriting = false

  constructor(options: SilentAgentRecorderOptions) {
    this.#options = options
  }

  /** Starts to write the records that have changed, and returns immediately. */
  check(view: RecordView<MachineRecord, [string]>): void {
    if (this.#isWriting || !view.values.some(({ status }) => status === 'left')) return
    const updates = [...view.items.values()].flatMap((item) => this.#updatedRecord(item) ?? [])
    if (updates.length > 0) void this.#write(updates)
  }

  #updatedRecord(item: Stored<MachineRecord>): Stored<MachineRecord> | undefined {
    const { context, leaderTerm, table } = this.#options
    if (item.value.status !== 'left') return undefined
    const { silent: wasSilent = false, ...record } = item.value
    const silent = isAgentSilent({
      lastHeartbeatMs: table.lastHeartbeatMs(machineId(record.id)),
      electedMs: leaderTerm.electedMs,
      nowMs: context.clock.monotonicMs(),
    })
    // Undefined means that the leader was elected too recently to know.
    if (silent === undefined || silent === wasSilent) return undefined
    return { ...item, value: silent ? { ...record, silent } : record }
  }

  async #write(updates: readonly Stored<MachineRecord>[]): Promise<void> {
    const { context, leaderTerm } = this.#options
    this.#isWriting = true
    try {
      for (const record of updates) {
        const { key, value } = record
        await context.store.transact({
          compare: [unchanged(key, record)],
          then: [machines.put(value, value.id)],
          otherwise: [],
          term: leaderTerm.term,
        })
      }
    } catch (error) {
      // The next call of `check` tries again.
      context.log.debug('cannot record which agents are silent', { cause: describeError(error) })
    }
    this.#isWriting = false
  }
}
