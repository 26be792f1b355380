/** Records of one kind, kept up to date by `follow`. */
import type { Revision } from '../../base/ids.ts'
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
import type { RecordKind, Stored } from '../../core/records/record.ts'
import type { KeyValue, StoreEvent } from '../../core/store/types.ts'
import type { RangeCopy } from './follow.ts'

/** All records of one kind, by key, at revision `revision`. */
export class RecordView<T, Parts extends readonly string[]> implements RangeCopy {
  readonly kind: RecordKind<T, Parts>
  #items = new Map<string, Stored<T>>()
  /** Undefined until the first list has arrived. */
  revision: Revision | undefined
  readonly #onChange: () => void
  /** Caches the values of `#items`; undefined after a change. Controllers read them several times a second. */
  #values: readonly T[] | undefined

  constructor(kind: RecordKind<T, Parts>, onChange: () => void) {
    this.kind = kind
    this.#onChange = onChange
  }

  get items(): ReadonlyMap<string, Stored<T>> {
    return this.#items
  }

  get values(): readonly T[] {
    this.#values ??= [...this.#items.values()].map(({ value }) => value)
    return this.#values
  }

  get(...parts: Parts): Stored<T> | undefined {
    // Making the key costs more than the lookup, and several record kinds are usually empty.
    return this.#items.size === 0 ? undefined : this.#items.get(this.kind.key(...parts))
  }

  reset(items: readonly KeyValue[], at: Revision): void {
    runWithoutYielding(this.resetYielding(items, at))
  }

  *resetYielding(items: readonly KeyValue[], at: Revision): Generator<undefined> {
    const records = new Map<string, Stored<T>>()
    yield* forEachYielding(items, (item) => {
      const stored = this.kind.read(item)
      if (stored !== undefined) records.set(item.key, stored)
    })
    this.replace(records, at)
  }

  protected replace(records: Map<string, Stored<T>>, at: Revision): void {
    this.#items = records
    this.#values = undefined
    this.revision = at
    this.#onChange()
  }

  change(events: readonly StoreEvent[], at: Revision): void {
    for (const event of events) {
      const stored = event.kind === 'put' ? this.kind.read(event.item) : undefined
      if (stored !== undefined) this.#items.set(stored.key, stored)
      else this.#items.delete(event.kind === 'put' ? event.item.key : event.key)
    }
    this.#values = undefined
    this.revision = at
    this.#onChange()
  }
}

/** A view that records which of its keys have changed, and that can be paused. */
export class ChangeTrackingView<T, Parts extends readonly string[]> extends RecordView<T, Parts> {
  readonly #changed = new Set<string>()
  /**
   * After `replace` or `markAllChanged`, all keys count as changed. This iterator yields those that
   * `takeChangedKeys` has not returned yet.
   */
  #remainingKeys: Iterator<string> | undefined
  /** The changes that have arrived since `pause`. Undefined while the view is not paused. */
  #pausedChanges: (() => void)[] | undefined

  /** Freezes the view, and queues incoming changes until `resume`. */
  pause(): void {
    this.#pausedChanges ??= []
  }

  /** Applies the changes that have arrived since `pause`. Yields after each one, because there may be many. */
  *resume(): Generator<undefined> {
    // Changes that arrive during this loop are appended to the list, so the loop applies them too.
    for (const apply of this.#pausedChanges ?? []) {
      apply()
      yield undefined
    }
    this.#pausedChanges = undefined
  }

  #applyOrQueue(apply: () => void): void {
    if (this.#pausedChanges === undefined) apply()
    else this.#pausedChanges.push(apply)
  }

  protected override replace(records: Map<string, Stored<T>>, at: Revision): void {
    this.#applyOrQueue(() => {
      for (const key of this.items.keys()) if (!records.has(key)) this.#changed.add(key)
      // Set this before `super.replace`, whose `onChange` may call `takeChangedKeys` immediately.
      this.#remainingKeys = records.keys()
      super.replace(records, at)
    })
  }

  override change(events: readonly StoreEvent[], at: Revision): void {
    this.#applyOrQueue(() => {
      for (const event of events) {
        this.#changed.add(event.kind === 'put' ? event.item.key : event.key)
      }
      super.change(events, at)
    })
  }

  /** Returns up to `max` keys that were put or deleted, and clears their changed mark. */
  takeChangedKeys(max = Infinity): readonly string[] {
    const takenKeys: string[] = []
    for (const key of this.#changed) {
      if (takenKeys.length >= max) return takenKeys
      takenKeys.push(key)
      this.#changed.delete(key)
    }
    while (this.#remainingKeys !== undefined && takenKeys.length < max) {
      const next = this.#remainingKeys.next()
      if (next.done === true) this.#remainingKeys = undefined
      else takenKeys.push(next.value)
    }
    return takenKeys
  }

  /** Marks every record as changed. */
  markAllChanged(): void {
    this.#remainingKeys = this.items.keys()
  }
}
