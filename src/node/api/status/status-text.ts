/**
 * Renders the cluster status into response bodies. The long lists in the status depend only on the records, so they
 * are rendered once for each revision, in time slices, and all requests share the result. The rest is short and
 * is rendered for each request. If neither part has changed, the previous response is reused.
 */
import { utf8, concat } from '../../../base/encoding/bytes.ts'
import { mapYielding } from '../../../base/concurrency/parts.ts'
import { runningImages } from '../../../base/machines/image-manifest.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import type { BootRow } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { BootsSource } from '../machines/boots.ts'
import { addressRows } from '../network/address-rows.ts'
import {
  memberRows,
  publicEventRow,
  publicUnitRow,
  unitRowsYielding,
  eventRow,
  machineRowsYielding,
} from '../rows.ts'
import { publicServiceRow } from '../services/rows.ts'
import {
  countRows,
  maintenanceStatus,
  statusHead,
  type StatusSnapshot,
  storeStatus,
} from './status.ts'
import { jsonChunksYielding } from '../long-json.ts'

/** A slow boot node must not hold up the rest of the status. */
const bootsTimeoutMs = 1000

/**
 * `monitors` are callers with only the scope `monitor`, and `readers` have at least the scope `read`. Only readers see
 * the messages of units and the reasons of services, which can hold secrets from a command line.
 */
export type Audience = 'public' | 'monitors' | 'readers'

/** A JSON object, in chunks of UTF-8. */
type Lists = readonly Uint8Array[]

interface SentStatus {
  readonly head: string
  readonly lists: Lists
  readonly bytes: Uint8Array
}

export class StatusText {
  readonly #context: ApiContext
  readonly #lists: Readonly<Record<Audience, WeakMap<ClusterRecords, Promise<Lists>>>> = {
    public: new WeakMap(),
    monitors: new WeakMap(),
    readers: new WeakMap(),
  }
  readonly #sent = new Map<Audience, SentStatus>()
  readonly #boots: BootsSource
  readonly #bootsTexts = new WeakMap<readonly BootRow[], string>()

  constructor(context: ApiContext) {
    this.#context = context
    this.#boots = new BootsSource(context, bootsTimeoutMs)
  }

  /** JSON in UTF-8. Returns the same `Uint8Array` until the status changes. */
  async json(snapshot: StatusSnapshot, audience: Audience): Promise<Uint8Array> {
    const lists = await this.#listsOf(snapshot, audience)
    const boots = showsCounts(snapshot, audience) ? '' : await this.#renderBoots(snapshot, audience)
    const head = this.#headOf(snapshot, audience, boots)
    const lastSent = this.#sent.get(audience)
    if (lastSent?.head === head && lastSent.lists === lists) return lastSent.bytes
    const bytes = joinStatus(head, lists)
    this.#sent.set(audience, { head, lists, bytes })
    return bytes
  }

  /** The status for a token that sees only some units. It is rendered for each request. */
  async filteredJson(snapshot: StatusSnapshot, audience: Audience): Promise<Uint8Array> {
    const slices = new TimeSlices(this.#context.clock)
    const lists = await slices.runToEnd(listsYielding(snapshot, audience))
    return joinStatus(this.#headOf(snapshot, audience, '[]'), lists)
  }

  #headOf(snapshot: StatusSnapshot, audience: Audience, boots: string): string {
    const head = statusHead(this.#context, snapshot)
    if (showsCounts(snapshot, audience)) return jsonWithoutBraces(head)
    const { records, view } = snapshot
    const members = memberRows(records, view)
    const fields = jsonWithoutBraces({ ...head, store: storeStatus(snapshot), members })
    return `${fields},"boots":${boots}`
  }

  async #renderBoots({ records }: StatusSnapshot, audience: Audience): Promise<string> {
    const views = await this.#boots.read([...records.machines.values()])
    const { boots: rows } = audience === 'readers' ? views.full : views.public
    const text = this.#bootsTexts.get(rows) ?? JSON.stringify(rows)
    this.#bootsTexts.set(rows, text)
    return text
  }

  #listsOf(snapshot: StatusSnapshot, audience: Audience): Promise<Lists> {
    const cached = this.#lists[audience].get(snapshot.records)
    if (cached !== undefined) return cached
    const slices = new TimeSlices(this.#context.clock)
    const lists = slices.runToEnd(listsYielding(snapshot, audience))
    this.#lists[audience].set(snapshot.records, lists)
    return lists
  }
}

/** With the cluster's setting `status=counts`, anonymous callers see machine and unit counts, not lists. */
const showsCounts = ({ setting }: StatusSnapshot, audience: Audience): boolean =>
  audience === 'public' && setting === 'counts'

/** The part of the status that depends only on the records. */
function* listsYielding(snapshot: StatusSnapshot, audience: Audience): Generator<undefined, Lists> {
  const { records, services } = snapshot
  const rows = yield* unitRowsYielding(records)
  if (showsCounts(snapshot, audience))
    return yield* jsonChunksYielding({ counts: countRows(records, rows) })
  const shouldRedactMessages = audience !== 'readers'
  const events = snapshot.events.map(eventRow)
  return yield* jsonChunksYielding({
    services: shouldRedactMessages ? yield* mapYielding(services, publicServiceRow) : services,
    units: shouldRedactMessages ? yield* mapYielding(rows, publicUnitRow) : rows,
    machines: yield* machineRowsYielding(records, snapshot.placed),
    maintenance: maintenanceStatus(snapshot),
    backups: shouldRedactMessages ? [] : snapshot.backups,
    systemImages: shouldRedactMessages ? [] : runningImages(records.machines.values()),
    addresses: addressRows(snapshot.addresses, records.machines),
    events: shouldRedactMessages
      ? events.map((each) => publicEventRow(each, records.machines))
      : events,
  })
}

/** Puts the fields in `head` after the opening brace of the lists. */
const joinStatus = (head: string, [first = new Uint8Array(), ...rest]: Lists): Uint8Array =>
  concat([utf8(`{${head},`), first.subarray(1), ...rest])

/** Serializes `value` as JSON and strips the outer braces. `value` must have at least one field. */
const jsonWithoutBraces = (value: object): string => JSON.stringify(value).slice(1, -1)
