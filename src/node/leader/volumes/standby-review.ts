/**
 * Begins the replacements that `core/what-if/better-standbys.ts` finds; the volume controller ends them. A review asks the
 * scheduler about every set, so it has its own passes, for which no failover waits.
 */
import { volumeSets } from '../../../core/records/keyspace.ts'
import type { VolumeSet } from '../../../core/records/schemas/volume.ts'
import { wholeSetOf } from '../../../core/volumes/begin.ts'
import { type CopiedSet, replacementsIn } from '../../../core/what-if/better-standbys.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { snapshotOf } from '../../cluster-state/cluster-records.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { readVolumeModel, type VolumeModel } from '../../volumes/operations.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'

const reviewEveryMs = 30_000
/** A replacement costs a full copy, and an update or a job may take a standby's room only for a moment. */
const reviewsBeforeReplacement = 3
/** The least time between two replacements in one set. */
const replaceEveryMs = 600_000

export class StandbyReview {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #runner: Runner
  /** By set: how many reviews in a row have found a replacement. */
  #findings = new Map<string, number>()
  /** By set: when its last replacement began, for `replaceEveryMs`. All times are on the monotonic clock. */
  readonly #replacedMs = new Map<string, number>()
  #dueMs: number | undefined
  #reviewedKey: string | undefined

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    const retry = { message: 'cannot review the standbys of volumes', afterMs: reviewEveryMs }
    this.#runner = new Runner(context, leaderTerm, { pass: () => this.#pass(), retry })
  }

  /** Call this often. `keyOf` returns a text that changes with the facts of a review, so that an idle cluster has none. */
  wakeIfDue(keyOf: () => string): void {
    const nowMs = this.#context.clock.monotonicMs()
    this.#dueMs ??= nowMs + reviewEveryMs
    if (nowMs < this.#dueMs) return
    this.#dueMs = undefined
    const key = keyOf()
    if (key === this.#reviewedKey && this.#findings.size === 0) return
    this.#reviewedKey = key
    this.#dueMs = Infinity
    this.#runner.wake()
  }

  async #pass(): Promise<void> {
    const { clock } = this.#context
    const slices = new TimeSlices(clock, this.#leaderTerm.signal)
    const { cluster, model } = await readVolumeModel(this.#context, 'local')
    const sets = await slices.runToEnd(copiedSetsOf(model))
    const found = await slices.runToEnd(replacementsIn(sets, await snapshotOf(cluster, clock)))
    this.#findings = new Map(found.map(({ id }) => [id, (this.#findings.get(id) ?? 0) + 1]))
    for (const [id, atMs] of this.#replacedMs)
      if (clock.monotonicMs() - atMs >= replaceEveryMs) this.#replacedMs.delete(id)
    for (const set of found) {
      const isLasting = (this.#findings.get(set.id) ?? 0) >= reviewsBeforeReplacement
      if (isLasting && !this.#replacedMs.has(set.id)) await this.#store(set, model)
    }
    this.#dueMs = undefined
  }

  async #store(set: VolumeSet, { records }: VolumeModel): Promise<void> {
    const { store, clock } = this.#context
    const before = records.sets.find(({ value }) => value.id === set.id)
    const { succeeded } = await store.transact({
      compare: [unchanged(volumeSets.key(set.id), before)],
      then: [volumeSets.put(set, set.id)],
      otherwise: [],
      term: this.#leaderTerm.term,
    })
    if (succeeded) this.#replacedMs.set(set.id, clock.monotonicMs())
  }
}

function* copiedSetsOf(model: VolumeModel): Generator<undefined, CopiedSet[]> {
  const all: CopiedSet[] = []
  for (const { value: set } of model.records.sets) {
    yield undefined
    const situation = model.situationOf(set.volumes[0] ?? '')
    if (set.standbys.length > 0 && wholeSetOf(situation) === set) all.push({ set, situation })
  }
  return all
}
