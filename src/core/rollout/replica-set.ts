/** The units and replicas of one service, kept from step to step. Only the units that have changed are read again. */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { byInstance } from '../../base/units/services.ts'
import { type Rows, UnitTable } from '../../base/units/unit-table.ts'
import {
  hasFinished,
  ignoresSecrets,
  isKept,
  isLaunched,
  isServing,
  isUp,
  needsNewFile,
  type Replica,
  replicasOfUnit,
  unitNameOf,
} from './replicas.ts'
import type { ServiceSituation, UnitSituation } from './types.ts'

export class ReplicaSet {
  readonly #units = new UnitTable<UnitSituation>(({ name }) => name)
  /** The replicas as they follow from their own units. */
  readonly #candidates = new UnitTable<Replica>(unitNameOf)
  /** `#candidates` after the two rules that depend on other replicas: `chooseStandIns` and `ignoresSecrets`. */
  readonly #replicas = new UnitTable<Replica>(unitNameOf)
  readonly #unread = new Set<string>()
  /** The `observed` with which the units outside `#unread` were read. Undefined if all must be read again. */
  #observed: number | undefined
  /** What `ignoresSecrets` has last been told about the service. */
  #summary = { hasSeveral: false, isServing: false }
  #updated = new Set<string>()

  get units(): Rows<UnitSituation> {
    return this.#units
  }

  /** Without the units that scaling down removes now. */
  get replicas(): Rows<Replica> {
    return this.#replicas
  }

  /** Call this whenever the unit's situation may have changed. */
  markChanged(unit: string): void {
    this.#unread.add(unit)
  }

  /** Call this when a secret or a revision has changed. A change of the service's record or status needs no call. */
  markAllChanged(): void {
    this.#observed = undefined
  }

  /** Returns the units whose rows `update` has set since the last call. */
  takeUpdated(): Set<string> {
    const updated = this.#updated
    this.#updated = new Set()
    return updated
  }

  /** Yields after each unit, whose file may have to be parsed. */
  *update(service: ServiceSituation): Generator<undefined> {
    try {
      yield* this.#choose(service, yield* this.#read(service))
    } catch (error) {
      this.markAllChanged()
      throw error
    }
  }

  *#read(service: ServiceSituation): Generator<undefined, readonly string[]> {
    if (this.#observed !== service.observed) {
      for (const { name } of this.#units.all) this.#unread.add(name)
      for (const name of service.unitNames()) this.#unread.add(name)
    }
    this.#observed = service.observed
    const names = [...this.#unread].toSorted(byInstance)
    this.#unread.clear()
    for (const name of names) {
      const unit = service.unitOf(name)
      this.#units.set(name, unit === undefined ? [] : [unit])
      this.#candidates.set(name, unit === undefined ? [] : replicasOfUnit(service, unit))
      yield undefined
    }
    return names
  }

  *#choose(service: ServiceSituation, read: readonly string[]): Generator<undefined> {
    const candidates = this.#candidates
    const standIns = chooseStandIns(service, candidates)
    const chosen = new Set(standIns.map(unitNameOf))
    const earlier = new Set(this.#replicas.where(isSurplus).map(unitNameOf))
    const names = new Set([...read, ...chosen.symmetricDifference(earlier)])
    const summary = {
      hasSeveral: candidates.where(isKept).length + standIns.length > 1,
      isServing: candidates.where(isKeptAndServing).length > 0 || standIns.some(isServing),
    }
    if (!sameJson(summary, this.#summary))
      for (const { unit } of candidates.where(needsNewSecret)) names.add(unit.name)
    this.#summary = summary
    yield* forEachYielding(names, (name) => {
      const own = candidates.of(name).filter((each) => isKept(each) || chosen.has(name))
      const isSkipped = own.some((each) => needsNewSecret(each) && ignoresSecrets(each, summary))
      this.#replicas.set(name, isSkipped ? own.map(withoutSecretChange) : own)
      this.#updated.add(name)
    })
  }
}

const isSurplus = (replica: Replica): boolean => replica.isSurplus
const isKeptAndServing = (replica: Replica): boolean => isKept(replica) && isServing(replica)
const needsNewSecret = ({ change }: Replica): boolean => change === 'secret'

/** The unit notes the secrets' new versions, but keeps its hash. It gets the new values when it next starts. */
const withoutSecretChange = (replica: Replica): Replica =>
  needsNewSecret(replica)
    ? { ...replica, change: undefined, wanted: { ...replica.wanted, hash: replica.pointer.hash } }
    : replica

/**
 * Scaling down removes the highest numbers, but an update begins with the lowest. So for each remaining replica that is in
 * its turn or has failed in the update, one of the others stays as a *stand-in*.
 */
function chooseStandIns({ status }: ServiceSituation, all: Rows<Replica>): readonly Replica[] {
  const spare = all.where(mayStandIn)
  if (spare.length === 0) return []
  const kept = all.groupedBy(stateOfKept)
  let inDoubt = kept.get('in-turn')?.length ?? 0
  if (all.where(needsNewFile).length > 0) {
    const failed = status?.waitsFor?.kind === 'failure' ? all.of(status.waitsFor.unit) : []
    inDoubt += kept.get('down')?.length ?? 0
    inDoubt += failed.filter((each) => stateOfKept(each) === 'up').length
  }
  return spare.toSorted((a, b) => Number(isUp(b)) - Number(isUp(a))).slice(0, inDoubt)
}

const mayStandIn = (replica: Replica): boolean =>
  replica.isSurplus &&
  isLaunched(replica) &&
  replica.turn?.from === undefined &&
  !hasFinished(replica)

/** Undefined for a replica that never needs a stand-in. */
function stateOfKept(replica: Replica): 'in-turn' | 'up' | 'down' | undefined {
  if (replica.isSurplus || replica.rules.update === undefined || hasFinished(replica))
    return undefined
  if (replica.turn?.from !== undefined) return 'in-turn'
  if (!isLaunched(replica)) return undefined
  return isUp(replica) ? 'up' : 'down'
}
