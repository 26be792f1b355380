/** Says what the loss of some machines would do to the quorum, to each service, and to the floating addresses. */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { machineId } from '../../base/ids.ts'
import type { Cause, Prediction, ServiceOutcome } from '../../base/machines/prediction.ts'
import { serviceOf } from '../../base/units/services.ts'
import { chooseHolder } from '../network/floating.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import { majorityOf } from '../voters/view.ts'
import { deadlinesOf, Rehearsal } from './rehearsal.ts'
import type { Container, LocalNeed, Loss, LossFacts, ServiceFacts } from './types.ts'

interface Aftermath {
  readonly facts: LossFacts
  readonly loss: Loss
  readonly machines: ReadonlyMap<string, MachineRecord>
  readonly keepsQuorum: boolean
  /** Undefined after a sudden loss of the quorum, because nothing is decided then. */
  readonly rehearsal: Rehearsal | undefined
  readonly fenced: ReadonlySet<string>
  /** The units whose volumes are meant to fail over. */
  readonly withFailover: ReadonlySet<string>
  /** The results of `runsOn` so far, by `machine/name`. */
  readonly running: Map<string, boolean>
}

export function* predictLoss(facts: LossFacts, loss: Loss): Generator<undefined, Prediction> {
  const after = yield* aftermathOf(facts, loss)
  const outcomes = new Map<string, ServiceOutcome>()
  for (const service of facts.services) {
    const outcome =
      service.scheduledAs === undefined
        ? yield* outcomeOf(service, after)
        : outcomeOfSchedule(service.scheduledAs, after)
    if (outcome !== undefined) outcomes.set(service.name, outcome)
    yield undefined
  }
  const affected = [...outcomes.values()]
  const down = affected.filter(({ outcome }) => outcome === 'down')
  yield* addDependents('lacks', down, facts.services, outcomes)
  const away = affected
    .filter((each) => pauses(each, loss))
    .toSorted((a, b) => (b.afterMs ?? 0) - (a.afterMs ?? 0))
  yield* addDependents('awaits', away, facts.services, outcomes)
  const services = facts.services.flatMap(({ name }) => outcomes.get(name) ?? [])
  const addresses = movedAddresses(after)
  const { keepsQuorum } = after
  return {
    survives:
      keepsQuorum &&
      services.every(({ outcome, brokenPromise }) => outcome !== 'down' && !brokenPromise) &&
      addresses.every(({ to }) => to !== undefined),
    keepsQuorum,
    services,
    addresses,
    woken: namesOf(after.rehearsal?.woken ?? [], after),
  }
}

function* aftermathOf(facts: LossFacts, loss: Loss): Generator<undefined, Aftermath> {
  const statusSinceMs = facts.nowMs + deadlinesOf(facts).lostMs
  const asLost = ({ power: _power, ...machine }: MachineRecord): MachineRecord =>
    machine.status === 'ready' ? { ...machine, status: 'lost', statusSinceMs } : machine
  const machines = new Map(
    facts.machines.map((each) => [each.id, loss.machines.has(each.id) ? asLost(each) : each]),
  )
  const votes = facts.voters.filter(
    (id) => machines.get(id)?.status === 'ready' && !facts.silentVoters.has(id),
  ).length
  const keepsQuorum = loss.keepsQuorum === true || votes >= majorityOf(facts.voters.length)
  const fenced = new Set<string>()
  yield* forEachYielding(facts.fences, ({ unit }) => fenced.add(unit))
  const withFailover = new Set<string>()
  yield* forEachYielding(facts.situations, ({ bundle }) => {
    if (bundle.policy?.failover === undefined) return
    for (const { name, volumes } of bundle.users) if (volumes.length > 0) withFailover.add(name)
  })
  const rehearsal =
    keepsQuorum || loss.drain ? yield* Rehearsal.run(facts, machines, loss.drain) : undefined
  return { facts, loss, machines, keepsQuorum, rehearsal, fenced, withFailover, running: new Map() }
}

const namesOf = (ids: Iterable<string>, { machines }: Aftermath): string[] =>
  Array.from(ids, (id) => machines.get(id)?.name ?? id).toSorted()

const isFencedOff = (unit: string, { keepsQuorum, fenced }: Aftermath): boolean =>
  !keepsQuorum && fenced.has(unit)

function stops({ unit, machine, standbys }: Container, after: Aftermath): boolean {
  const { loss, rehearsal } = after
  if (loss.machines.has(machine) || isFencedOff(unit, after)) return true
  // It has stopped already, so this loss matters only if it concerns its return.
  if (standbys !== undefined) return standbys.some((id) => loss.machines.has(id))
  if (rehearsal === undefined) return false
  // Other removals finish a move that has begun before the loss.
  const kind = rehearsal.removals.get(`${machine}/${unit}`)?.kind
  return kind === 'preempted' || kind === 'obstacle'
}

/** Undefined if none of the service's containers stops. */
function* outcomeOf(
  service: ServiceFacts,
  after: Aftermath,
): Generator<undefined, ServiceOutcome | undefined> {
  const { rehearsal } = after
  const stranded: Container[] = []
  const replaced: string[] = []
  let serving = 0
  yield* forEachYielding(service.containers, (container) => {
    if (!stops(container, after)) serving += Number(container.isServing)
    else if (isReplaced(container, after)) replaced.push(container.unit)
    else stranded.push(container)
  })
  if (stranded.length + replaced.length === 0) return undefined
  const afterMs = largest(replaced.flatMap((unit) => rehearsal?.placedMs.get(unit) ?? []))
  const stopped = [...replaced, ...stranded.map(({ unit }) => unit)]
  const lossMs = largest(stopped.flatMap((unit) => rehearsal?.lossMs.get(unit) ?? []))
  const isMoved = serving === 0 && replaced.some((unit) => rehearsal?.moved.has(unit))
  const outcome = isMoved ? 'moves' : kindOf(serving, replaced.length, lossMs)
  const promised = stranded.find(({ unit }) => after.withFailover.has(unit))
  const example = promised ?? stranded[0]
  const brokenPromise = promised ? 'failover' : outcome === 'down' && promiseOf(service)
  return {
    service: service.name,
    outcome,
    containers: service.containers.length,
    stopped: stopped.length,
    replaced: replaced.length,
    to: namesOf(new Set(replaced.flatMap((unit) => rehearsal?.machineOf(unit) ?? [])), after),
    ...(afterMs !== undefined && !after.loss.drain && { afterMs }),
    ...(lossMs !== undefined && { lossMs: Math.ceil(lossMs) }),
    ...(example && whyStranded(example, after)),
    ...(brokenPromise && { brokenPromise }),
  }
}

/** Undefined if the next run finds its volumes. */
function outcomeOfSchedule(user: string, after: Aftermath): ServiceOutcome | undefined {
  const cause = after.rehearsal?.refusals.get(user)
  if (cause === undefined) return undefined
  return {
    service: serviceOf(user),
    outcome: 'down',
    containers: 0,
    stopped: 0,
    replaced: 0,
    to: [],
    ...cause,
    ...(after.withFailover.has(user) && { brokenPromise: 'failover' }),
  }
}

const largest = (values: readonly number[]): number | undefined =>
  values.length === 0 ? undefined : values.reduce((a, b) => Math.max(a, b))

function kindOf(serving: number, replaced: number, lossMs?: number): ServiceOutcome['outcome'] {
  if (serving > 0) return 'serves'
  if (replaced === 0) return 'down'
  return lossMs === undefined ? 'restarts' : 'fails-over'
}

function promiseOf({ containers, hasHostName }: ServiceFacts): ServiceOutcome['brokenPromise'] {
  // A service that is down already has an alert of its own.
  if (!containers.some(({ isServing }) => isServing)) return undefined
  if (containers.length > 1) return 'replicas'
  return hasHostName ? 'host-name' : undefined
}

function isReplaced({ unit }: Container, after: Aftermath): boolean {
  const { rehearsal } = after
  if (isFencedOff(unit, after)) return false
  if (rehearsal === undefined || rehearsal.cluster.unit(unit)?.rules.global) return false
  return rehearsal.machineOf(unit) !== undefined && whyNoStart(unit, after) === undefined
}

function whyStranded({ unit, machine }: Container, after: Aftermath): Cause {
  const { rehearsal, loss } = after
  if (rehearsal === undefined || isFencedOff(unit, after)) {
    const effect =
      after.machines.get(machine)?.status !== 'ready' && !loss.drain
        ? 'nothing starts elsewhere'
        : 'fencing stops it'
    return { reason: `without a quorum, ${effect}` }
  }
  if (rehearsal.cluster.unit(unit)?.rules.global) return { reason: 'it is global' }
  return whyNoStart(unit, after) ?? rehearsal.whyUnplaced(unit, machine)
}

/** Why the agent of the unit's new machine could not start it. */
function whyNoStart(unit: string, after: Aftermath): Cause | undefined {
  const { facts, loss, rehearsal } = after
  const machine = rehearsal?.machineOf(unit)
  if (machine === undefined || !rehearsal?.placedMs.has(unit)) return undefined
  const { neighbours, blobs, image, files } = facts.startNeedsOf(unit, machine)
  if (!loss.drain && blobs.some((digest) => loss.blobs.has(digest)))
    return { reason: 'no other member has its files or its built image yet' }
  // A machine that is being drained still hands out its images.
  if (image?.sources.every((id) => !loss.drain && loss.machines.has(id))) {
    const cause = whyLacking(machine, { kind: 'image', name: image.name }, after)
    if (cause !== undefined) return cause
  }
  for (const name of files) {
    const cause = whyLacking(machine, { kind: 'file', name }, after)
    if (cause !== undefined) return cause
  }
  const missing = neighbours.find((name) => !runsOn(machine, name, after))
  if (missing === undefined) return undefined
  return { reason: `it needs ${missing} on its new machine ${namesOf([machine], after).join()}` }
}

function whyLacking(machine: string, need: LocalNeed, after: Aftermath): Cause | undefined {
  const presence = after.loss.presenceOn(machine, need)
  if (presence === 'present') return undefined
  const { kind, name } = need
  const to = namesOf([machine], after).join()
  if (presence === 'unknown')
    return { reason: `${to} does not answer, and may lack the ${kind} ${name}` }
  const reason = `its new machine ${to} lacks the ${kind} ${name}`
  if (kind === 'file')
    return { reason, hint: 'copy the file to the other machines, or use a secret' }
  return {
    reason: `${reason}, which is not pulled from a registry`,
    hint: 'load the image on the other machines',
  }
}

/** `name` is that of a unit or a template. */
function runsOn(machine: string, name: string, after: Aftermath): boolean {
  const key = `${machine}/${name}`
  const known = after.running.get(key)
  if (known !== undefined) return known
  // Units in a cycle start together.
  after.running.set(key, true)
  const placed = after.rehearsal?.cluster.machines.get(machineId(machine))?.units.keys() ?? []
  const units = [...placed].filter((unit) => unit === name || serviceOf(unit) === name)
  const runs = units.length > 0 && units.every((unit) => whyNoStart(unit, after) === undefined)
  after.running.set(key, runs)
  return runs
}

/** A drain starts the replacement first, unless volumes must move. */
const pauses = ({ outcome }: ServiceOutcome, { drain }: Loss): boolean =>
  drain === undefined ? outcome === 'restarts' || outcome === 'fails-over' : outcome === 'moves'

/** A container keeps running when its dependency is gone, but it may be of no use. `gone` has the worst first. */
function* addDependents(
  field: 'lacks' | 'awaits',
  gone: readonly ServiceOutcome[],
  services: readonly ServiceFacts[],
  outcomes: Map<string, ServiceOutcome>,
): Generator<undefined> {
  if (gone.length === 0) return
  const dependents = new Map<string, ServiceFacts[]>()
  yield* forEachYielding(services, (service) => {
    for (const name of service.dependencies) {
      const known = dependents.get(name) ?? []
      known.push(service)
      dependents.set(name, known)
    }
  })
  const seen = new Set<string>()
  for (const { service: cause } of gone) {
    seen.add(cause)
    const reached = [cause]
    // The loop also visits the services that it adds.
    yield* forEachYielding(reached, (dependency) => {
      for (const { name, containers } of dependents.get(dependency) ?? []) {
        if (seen.has(name)) continue
        seen.add(name)
        reached.push(name)
        const outcome = outcomes.get(name) ?? {
          service: name,
          outcome: 'serves',
          containers: containers.length,
          stopped: 0,
          replaced: 0,
          to: [],
        }
        if (outcome.outcome !== 'down') outcomes.set(name, { ...outcome, [field]: cause })
      }
    })
  }
}

/** The leader moves one address after the other, and each choice counts for the next. */
function movedAddresses({ facts, loss, machines, rehearsal }: Aftermath): Prediction['addresses'] {
  const addresses = [...facts.addresses]
  const input = { machines: [...machines.values()], members: facts.members, addresses }
  return facts.addresses.flatMap((record, at) => {
    const { address, holder = '' } = record
    if (!loss.machines.has(holder)) return []
    const next = rehearsal && chooseHolder(record, input)
    if (next === undefined) return { address }
    addresses[at] = { ...record, holder: next.id }
    return { address, to: next.name }
  })
}
