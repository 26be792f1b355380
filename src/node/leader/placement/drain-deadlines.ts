/**
 * Computes how much time draining machines have left. The deadline in the record comes from the wall clock of
 * another node, which may be wrong. So this leader uses only the length of the drain, from its start to its
 * deadline, and measures it on its own monotonic clock from when it first saw the drain. After an election, the
 * countdown therefore starts again.
 */
import { sameJson } from '../../../base/encoding/same-json.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { DrainDeadline } from '../../cluster-state/scheduler-items.ts'

interface ObservedDrain {
  readonly drain: NonNullable<MachineRecord['drain']>
  readonly atMs: number
}

export class DrainDeadlines {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** Keyed by machine. */
  readonly #observed = new Map<string, ObservedDrain>()

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** The time left in milliseconds: 0 after the deadline, Infinity without a deadline. */
  leftMs(
    { id, drain }: Pick<MachineRecord, 'id' | 'drain'>,
    deadline: DrainDeadline = 'deadlineMs',
  ): number {
    if (drain === undefined) this.#observed.delete(id)
    const deadlineMs = drain?.[deadline]
    if (drain === undefined || deadlineMs === undefined) return Infinity
    const nowMs = this.#clock.monotonicMs()
    let observed = this.#observed.get(id)
    if (observed === undefined || !sameJson(observed.drain, drain)) {
      observed = { drain, atMs: nowMs }
      this.#observed.set(id, observed)
    }
    return Math.max(0, observed.atMs + deadlineMs - drain.sinceMs - nowMs)
  }
}
