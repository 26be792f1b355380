/**
 * Finds the units that a log request selects and their placements. Also checks whether a unit will run again. An access
 * log counts as a unit that is placed wherever a proxy is.
 */
import { JangadaError } from '../../base/errors.ts'
import { globMatcher } from '../../base/text/glob.ts'
import type { Revision } from '../../base/ids.ts'
import { lastItems } from '../../base/logs/output-lines.ts'
import { filterYielding } from '../../base/concurrency/parts.ts'
import { hostOfUrl, isProxyUnit } from '../../base/network/proxy.ts'
import type { AccessLogId } from '../../core/proxy/access-log.ts'
import type { JobRecord } from '../../core/records/schemas/job.ts'
import {
  jobInterruptions,
  jobs,
  newestFirst,
  placements,
  units,
} from '../../core/records/keyspace.ts'
import type { PlacementRecord, UnitRecord } from '../../core/records/schemas/unit.ts'
import type { KeyValue, StoreEvent } from '../../core/store/types.ts'
import type { Log } from '../../ports/log.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { follow, listAll, listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import type { LogsContext, LogSubject } from './log-source.ts'
import { sourcesMax } from './messages.ts'
import { timeSlicedReader } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { readUnit } from '../cluster-state/units.ts'

/** Patterns are limited, because each one is matched against every unit name. */
const patternsMax = 16
/** `restart` stops a unit and then launches it. A unit that stays stopped for this long is not being restarted. */
const stoppedMs = 10_000

const isUrl = (word: string): boolean => hostOfUrl(word) !== undefined

export const isPattern = (word: string): boolean => /[*?[]/.test(word) && !isUrl(word)

export interface SelectionOptions {
  /** Full names of units, shell patterns for them, and the URLs of host names. */
  readonly words: readonly string[]
  /** If set, only the logs of the machine with this id are read. */
  readonly machine: string | undefined
  /** Whether the client may read the unit. Without the record, only the name is checked. */
  readonly mayRead: (name: string, record?: UnitRecord) => boolean
  /** Whether the client may read all instances of the job. */
  readonly mayReadJob: (job: JobRecord) => boolean
  /** The requests for a host name that the client may read now. Undefined if there are none, or no service has the name. */
  readonly findAccessLog: (host: string) => Promise<AccessLogId | undefined>
}

export interface SelectedUnit extends LogSubject {
  /** Undefined for a job instance that has ended, and for an access log. */
  readonly record: UnitRecord | undefined
  /** For a job instance that has ended: the machines that failed while it ran there. */
  readonly interruptedOn: readonly string[]
}

export const tooManySourcesError = (): JangadaError =>
  new JangadaError('JGD_TOO_LARGE', `one request reads at most ${sourcesMax} units or containers`, {
    hint: 'name fewer units, or one machine with --machine',
  })

export class UnitSelection {
  /** The words that are not patterns. */
  readonly names: ReadonlySet<string>
  /** The names that mean access logs. */
  readonly #urls: readonly string[]
  readonly #context: LogsContext
  readonly #options: SelectionOptions
  /** Keyed by pattern. */
  readonly #matchers: ReadonlyMap<string, (name: string) => boolean>
  readonly #placements: SelectedPlacements
  #onChange: () => void = () => undefined
  /** For each unit name, the time when the unit was first seen stopped, on the monotonic clock. */
  readonly #stoppedSinceMs = new Map<string, number>()

  /** Throws JGD_BAD_REQUEST. */
  constructor(context: LogsContext, options: SelectionOptions) {
    this.#context = context
    this.#options = options
    const patterns = options.words.filter(isPattern)
    if (patterns.length > patternsMax) {
      throw new JangadaError('JGD_BAD_REQUEST', `a request has at most ${patternsMax} patterns`)
    }
    this.names = new Set(options.words).difference(new Set(patterns))
    this.#urls = [...this.names].filter(isUrl)
    this.#matchers = new Map(patterns.map((pattern) => [pattern, requireMatcher(pattern)]))
    const isWanted = (key: string): boolean => {
      const [machine, unit] = placements.partsOf(key)
      if (machine !== (options.machine ?? machine)) return false
      return this.#matches(unit) || (this.#urls.length > 0 && isProxyUnit(unit))
    }
    this.#placements = new SelectedPlacements(isWanted, () => this.#onChange())
  }

  get hasPatterns(): boolean {
    return this.#matchers.size > 0
  }

  /** Empty until `list` is called. May include units that the client is not allowed to read. */
  get placements(): readonly Pick<PlacementRecord, 'unit' | 'machine' | 'ended'>[] {
    const { values } = this.#placements
    if (this.#urls.length === 0) return values
    const proxies = values.filter(({ unit }) => isProxyUnit(unit))
    return [
      ...values.filter(({ unit }) => this.#matches(unit)),
      ...this.#urls.flatMap((unit) => proxies.map(({ machine }) => ({ unit, machine }))),
    ]
  }

  /**
   * The placements that the units are moving away from: all but the newest of a unit that is not global. A unit keeps its
   * old placement until it runs on its new machine.
   */
  replacedPlacements(selected: readonly SelectedUnit[]): readonly PlacementRecord[] {
    const byUnit = Map.groupBy(this.#placements.items.values(), ({ value }) => value.unit)
    return selected.flatMap(({ name, record }) => {
      if (record === undefined || unitFileOf(record).isGlobal) return []
      const [, ...older] = newestFirst(byUnit.get(name) ?? [])
      return older.map(({ value }) => value)
    })
  }

  /** Reads the placements, and resolves with the units that may have output. Rejects with JGD_TOO_LARGE. */
  async list(): Promise<readonly SelectedUnit[]> {
    const store = timeSlicedReader(this.#context)
    const slices = new TimeSlices(this.#context.clock)
    const { items, revision } = await listAll(store, placements.range, 'local')
    await slices.runToEnd(this.#placements.resetYielding(items, revision))
    const placed = new Set(this.placements.map(({ unit }) => unit))
    const isWanted = ({ key }: KeyValue): boolean => {
      const [name] = units.partsOf(key)
      if (this.names.has(name)) return true
      const isTemplate = /@\.\w+$/.test(name)
      return this.#options.machine === undefined
        ? !isTemplate && this.#matches(name)
        : placed.has(name)
    }
    const all = await listAll(store, units.range, 'local', { keysOnly: true })
    const wanted = await slices.runToEnd(filterYielding(all.items, isWanted))
    if (Math.max(wanted.length, this.placements.length) > sourcesMax) throw tooManySourcesError()
    const found: SelectedUnit[] = []
    for (const name of [...wanted.map(({ key }) => units.partsOf(key)[0]), ...this.#urls]) {
      const unit = await this.readUnit(name)
      if (unit !== undefined) found.push(unit)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    const jobNames = new Set(
      this.#options.words.flatMap((word) => /^[\w.-]+(?=@)/.exec(word) ?? []),
    )
    for (const job of jobNames) {
      for (const unit of lastItems(await this.#listInterrupted(job), sourcesMax - found.length)) {
        const hasEnded = (await readUnit(store, unit.name)) === undefined
        if (hasEnded) found.push(unit)
      }
    }
    return found
  }

  /**
   * Lists the instances of a job that were interrupted by the loss or restart of their machine. An instance's unit is
   * deleted when it ends, but members still have a copy of the interrupted run's last lines.
   */
  async #listInterrupted(name: string): Promise<readonly SelectedUnit[]> {
    const store = timeSlicedReader(this.#context)
    const job = await readLocalRecord(store, jobs, name)
    if (job === undefined || !this.#options.mayReadJob(job.value)) return []
    const all = await listRecords(store, jobInterruptions, 'local', { under: [name] })
    const wanted = all
      .map(({ value }) => value)
      .filter(
        ({ unit, cause }) => (cause === 'lost' || cause === 'restarted') && this.#matches(unit),
      )
      .filter(({ machine }) => machine === (this.#options.machine ?? machine))
    return [...Map.groupBy(wanted, ({ unit }) => unit)].map(([unit, interruptions]) => ({
      name: unit,
      generationMin: job.createRevision,
      record: undefined,
      interruptedOn: interruptions.map(({ machine }) => machine),
    }))
  }

  /** The words that match none of these units. */
  unmatched(names: readonly string[]): readonly string[] {
    return this.#options.words.filter(
      (word) => !names.some(this.#matchers.get(word) ?? ((name) => name === word)),
    )
  }

  /** Undefined for a unit that does not exist, or that the client is not allowed to read. */
  async readUnit(name: string): Promise<SelectedUnit | undefined> {
    const host = hostOfUrl(name)
    if (host !== undefined) {
      const accessLog = await this.#options.findAccessLog(host)
      if (accessLog === undefined) return undefined
      return { name, accessLog, generationMin: 0, record: undefined, interruptedOn: [] }
    }
    const unit = await readUnit(this.#context.store, name)
    if (unit === undefined || !this.#options.mayRead(name, unit.value)) return undefined
    return { name, generationMin: unit.createRevision, record: unit.value, interruptedOn: [] }
  }

  /** Keeps `placements` up to date until `signal` aborts. */
  follow(onChange: () => void, log: Log, signal: AbortSignal): void {
    this.#onChange = onChange
    void follow({ ...this.#context, log, signal, range: placements.range, copy: this.#placements })
  }

  /**
   * Says why a unit will not run again by itself. Undefined if it might still run. Call this regularly: the time
   * for which a unit has been stopped counts from the first call that sees it stopped.
   */
  async readEndReason(name: string): Promise<string | undefined> {
    const selected = await this.readUnit(name)
    if (isUrl(name)) return selected === undefined ? `${name} was removed` : undefined
    const unit = selected?.record
    if (unit === undefined) return `${name} was destroyed`
    // A global unit ends on each machine separately.
    const own = this.placements.filter((placement) => placement.unit === name)
    const ended = unit.ended ?? (own.every((each) => each.ended) ? own[0]?.ended : undefined)
    if (ended !== undefined) return `${name} has ended: ${ended.message}`
    const nowMs = this.#context.clock.monotonicMs()
    const sinceMs = this.#stoppedSinceMs.get(name) ?? nowMs
    if (unit.desired === 'launched') this.#stoppedSinceMs.delete(name)
    else this.#stoppedSinceMs.set(name, sinceMs)
    return unit.desired !== 'launched' && nowMs - sinceMs >= stoppedMs
      ? `${name} is stopped`
      : undefined
  }

  #matches(name: string): boolean {
    const isNamed = this.names.has(name) || this.#matchers.values().some((matches) => matches(name))
    return isNamed && this.#options.mayRead(name)
  }
}

function requireMatcher(pattern: string): (name: string) => boolean {
  const matcher = globMatcher(pattern)
  if (matcher !== undefined) return matcher
  throw new JangadaError('JGD_BAD_REQUEST', `${pattern} is not a valid pattern`)
}

/** A view of only the placements whose keys pass `isWanted`. Other records are not parsed. */
class SelectedPlacements extends RecordView<PlacementRecord, [string, string]> {
  readonly #isWanted: (key: string) => boolean

  constructor(isWanted: (key: string) => boolean, onChange: () => void) {
    super(placements, onChange)
    this.#isWanted = isWanted
  }

  override *resetYielding(items: readonly KeyValue[], at: Revision): Generator<undefined> {
    const wanted = yield* filterYielding(items, ({ key }) => this.#isWanted(key))
    yield* super.resetYielding(wanted, at)
  }

  override change(events: readonly StoreEvent[], at: Revision): void {
    const wanted = events.filter((each) =>
      this.#isWanted(each.kind === 'put' ? each.item.key : each.key),
    )
    if (wanted.length > 0) super.change(wanted, at)
  }
}
