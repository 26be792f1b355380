/**
 * Coordinates units on different machines. The controller writes the subnets, endpoints and container descriptions of
 * the overlay network (`core/network`). For units with `OrderScope=cluster` it also writes *permits*, the records that
 * tell an agent whether a unit is allowed to start or must wait (`core/rollout`). After each change, the controller
 * recomputes all these records and writes the differences. If no unit uses the overlay or needs permits, the controller
 * watches only the unit files.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { acceptEncryption } from '../../../core/network/encryption.ts'
import { endpointsOf, portOwners } from '../../../core/network/endpoints.ts'
import { assignSubnets } from '../../../core/network/subnets.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { PlacementRecord, UnitRecord } from '../../../core/records/schemas/unit.ts'
import type {
  DescriptionRecord,
  EndpointRecord,
  OverlaySubnetRecord,
  PermitRecord,
} from '../../../core/records/schemas/service.ts'
import { defaults } from '../../../core/records/settings.ts'
import {
  decidePermits,
  Dependencies,
  type Instance,
  isReady,
  type LaunchedUnit,
  serviceOf,
} from '../../../core/rollout/permits.ts'
import { sleep, type Timer } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { permitRulesOf, unitFileOf } from '../../cluster-state/unit-files.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../context.ts'
import { describeContainer } from './descriptions.ts'
import { OwnedRecords } from './owned-records.ts'

const retryMs = 100
/**
 * The polling interval while a unit waits for its turn in a rolling update, or for its replacement on another machine.
 * `UpdateDelay=` can expire without any record changing.
 */
const turnCheckMs = 250
/** How long an update waits for the scheduler to place an instance that has no machine. */
const placementWaitMs = 1000
/** After a pass, the controller pauses for the pass's computation time multiplied by this factor. */
const pauseFactor = 3

const needsOverlay = (unit: UnitRecord): boolean =>
  (unitFileOf(unit).overlay ?? unitFileOf(unit).forwardedPorts) !== undefined

function claimsOf(unit: UnitRecord) {
  const { overlay: settings, forwardedPorts = [] } = unitFileOf(unit)
  return { unit: unit.name, service: serviceOf(unit.name), settings, forwardedPorts }
}

const isCoordinated = (unit: UnitRecord): boolean =>
  needsOverlay(unit) || permitRulesOf(unit) !== undefined

export class OverlayAndPermitController {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #task = new CoalescedTask(() => this.#run())
  readonly #subnets
  readonly #endpoints
  readonly #descriptions
  readonly #permits
  /** Only the units that are in the overlay or need permits. */
  readonly #coordinated
  /** Undefined until the cluster has a coordinated unit, or a record that this controller owns. */
  #views: ReturnType<typeof clusterViews> | undefined
  /** When this leader first saw a container as ready, by machine, unit and container id. */
  #readySinceMs: ReadonlyMap<string, number> = new Map()
  /** When this leader first saw a unit without a placement, by unit and hash. */
  #unplacedSinceMs: ReadonlyMap<string, number> = new Map()
  #timer: Timer | undefined

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#subnets = new OwnedRecords(context, leaderTerm, keyspace.overlaySubnets, (each) =>
      keyspace.overlaySubnets.key(each.machine),
    )
    this.#endpoints = new OwnedRecords(context, leaderTerm, keyspace.endpoints, (each) =>
      keyspace.endpoints.key(each.address, each.unit),
    )
    this.#descriptions = new OwnedRecords(context, leaderTerm, keyspace.descriptions, (each) =>
      keyspace.descriptions.key(each.address, each.unit),
    )
    this.#permits = new OwnedRecords(context, leaderTerm, keyspace.permits, (each) =>
      keyspace.permits.key(each.machine, each.unit),
    )
    const read: typeof keyspace.units.read = (item) => {
      const stored = keyspace.units.read(item)
      return stored !== undefined && isCoordinated(stored.value) ? stored : undefined
    }
    this.#coordinated = watchRecords(context, { ...keyspace.units, read }, leaderTerm, () =>
      this.#task.request(),
    )
  }

  start(): void {
    this.#leaderTerm.signal.addEventListener('abort', () => this.#timer?.cancel(), { once: true })
    this.#task.request()
  }

  async #run(): Promise<void> {
    const { clock, log } = this.#context
    const { signal } = this.#leaderTerm
    if (signal.aborted) return
    try {
      const owned = [this.#subnets, this.#endpoints, this.#descriptions, this.#permits]
      for (const records of owned) await records.load()
      if (this.#coordinated.items.size > 0 || owned.some(({ size }) => size > 0))
        this.#views ??= clusterViews(this.#context, this.#leaderTerm, () => this.#task.request())
      const views = this.#views
      if (
        views === undefined ||
        Object.values(views).some(({ revision }) => revision === undefined)
      )
        return
      await this.#update(views)
    } catch (error) {
      if (signal.aborted) return
      // Anything other than a `JangadaError` is a bug. It is only logged and does not crash the process, because the
      // next leader would hit the same bug.
      const level = isJangadaError(error) ? 'debug' : 'error'
      log[level]('cannot write the endpoints and permits', { cause: describeError(error) })
      await sleep(clock, isJangadaError(error) ? retryMs : 50 * retryMs, signal)
      this.#task.request()
    }
  }

  async #update(views: Views): Promise<void> {
    const { clock } = this.#context
    const { signal } = this.#leaderTerm
    const startMs = clock.monotonicMs()
    const slices = new TimeSlices(clock, signal)
    const byUnit = new Map<string, PlacementRecord[]>()
    for (const { value } of [...views.placements.items.values()]) {
      byUnit.set(value.unit, [...(byUnit.get(value.unit) ?? []), value])
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    const subnets = this.#decideSubnets(views)
    const endpoints = this.#decideEndpoints(views, byUnit, subnets)
    const socketUnits = this.#coordinated.values.filter((unit) => unitFileOf(unit).hasClusterSocket)
    const readers = socketUnits.flatMap(({ name }) => byUnit.get(name) ?? [])
    const socketNetworks = new Set(
      socketUnits
        .flatMap((unit) => unitFileOf(unit).overlay?.networks ?? [])
        .map(({ name }) => name),
    )
    const described = endpoints.filter(({ networks }) =>
      networks.some(({ name }) => socketNetworks.has(name)),
    )
    const descriptions = await slices.runToEnd(this.#decideDescriptions(views, described))
    const permits = await slices.runToEnd(this.#decidePermits(views, byUnit))
    const computedMs = clock.monotonicMs() - startMs
    await this.#subnets.write(this.#subnetRecords(views, subnets, readers))
    // Write the descriptions first, because agents read the description of a container when they see its endpoint.
    await this.#descriptions.write(descriptions)
    await this.#endpoints.write(endpoints)
    await this.#permits.write(permits)
    this.#timer?.cancel()
    const isUpdating =
      permits.some(({ wait }) => wait?.kind === 'turn') ||
      permits.some(({ machine, unit }) => views.placements.get(machine, unit)?.value.displaced)
    if (!signal.aborted && isUpdating)
      this.#timer = clock.after(turnCheckMs, () => this.#task.request())
    await sleep(clock, computedMs * pauseFactor, signal)
  }

  /** Machines get subnets when the first unit joins the overlay, and keep them. */
  #decideSubnets({ machines, settings }: Views): ReadonlyMap<string, string> {
    const isUsed = this.#coordinated.values.some(needsOverlay)
    if (!isUsed && this.#subnets.size === 0) return new Map()
    return assignSubnets({
      range: settings.get('cluster')?.value.overlayRange ?? defaults.overlayRange,
      machines: machines.values,
      current: new Map(this.#subnets.values.map(({ machine, subnet }) => [machine, subnet])),
      inUse: new Set(
        this.#endpoints.values.flatMap(({ machine, networks }) =>
          networks.length > 0 ? machine : [],
        ),
      ),
    })
  }

  #subnetRecords(
    { machines }: Views,
    subnets: ReadonlyMap<string, string>,
    readers: readonly PlacementRecord[],
  ): readonly OverlaySubnetRecord[] {
    const readingMachines = new Set(readers.map(({ machine }) => machine))
    const accepted = acceptEncryption(
      [...machines.items.values()],
      new Map(this.#subnets.values.map(({ machine, encryption }) => [machine, encryption])),
    )
    return [...subnets].map(([machine, subnet]) => {
      const encryption = accepted.get(machine)
      const permissions = readingMachines.has(machine) && ({ readsDescriptions: true } as const)
      return { v: 1, machine, subnet, ...(encryption && { encryption }), ...permissions }
    })
  }

  #decideEndpoints(
    { units, machines, states }: Views,
    byUnit: PlacementsByUnit,
    subnets: ReadonlyMap<string, string>,
  ): readonly EndpointRecord[] {
    const names = new Set([
      ...this.#coordinated.values.map(({ name }) => name),
      ...this.#endpoints.values.map(({ unit }) => unit),
    ])
    const owners = portOwners(
      this.#coordinated.values.filter(({ name }) => !name.includes('@.')).map(claimsOf),
    )
    const placed = [...names].flatMap((name) => byUnit.get(name) ?? [])
    return placed.flatMap(({ unit, machine: id }) => {
      const [record, machine] = [units.get(unit)?.value, machines.get(id)?.value]
      if (record === undefined || machine === undefined) return []
      const place = { machine, subnet: subnets.get(id), state: states.get(id, unit)?.value }
      return endpointsOf({ ...claimsOf(record), ...place }, owners, (address) =>
        this.#endpoints.get(address, unit),
      )
    })
  }

  /** A container keeps its description during an update of its unit. Yields after each new description. */
  *#decideDescriptions(
    { units, machines, states }: Views,
    endpoints: readonly EndpointRecord[],
  ): Generator<undefined, readonly DescriptionRecord[]> {
    const all: DescriptionRecord[] = []
    for (const endpoint of endpoints) {
      const earlier = this.#descriptions.get(endpoint.address, endpoint.unit)
      const [unit, machine] = [units.get(endpoint.unit), machines.get(endpoint.machine)]
      if (earlier !== undefined) all.push(earlier)
      if (earlier !== undefined || unit === undefined || machine === undefined) continue
      const { addresses = [] } = states.get(endpoint.machine, endpoint.unit)?.value ?? {}
      const { ports = [] } = addresses.find(({ address }) => address === endpoint.address) ?? {}
      all.push(describeContainer(endpoint, unit.value, machine.value, ports))
      yield undefined
    }
    return all
  }

  /** Yields after each service. */
  *#decidePermits(
    views: Views,
    byUnit: PlacementsByUnit,
  ): Generator<undefined, readonly PermitRecord[]> {
    const readySinceMs = new Map<string, number>()
    const unplacedSinceMs = new Map<string, number>()
    const toLaunched = (unit: UnitRecord): LaunchedUnit => ({
      name: unit.name,
      hash: unit.hash,
      ended: unit.ended && (unit.ended.active === 'inactive' ? 'completed' : 'failed'),
      instances: (byUnit.get(unit.name) ?? [])
        .filter(({ machine }) => isAlive(views.machines.get(machine)?.value))
        .map((placement) => this.#instanceOf(views, unit, placement, readySinceMs)),
    })
    // The view has all unit files at one revision. So when a deployment changes both a unit and its dependency, the
    // unit's new file is never combined with the dependency's old file.
    const launched = views.units.values.filter(({ desired }) => desired === 'launched')
    const services = Map.groupBy(launched, ({ name }) => serviceOf(name))
    const byName = Map.groupBy(launched, ({ name }) => name)
    const dependencies = new Dependencies((name) =>
      (services.get(name) ?? byName.get(name) ?? []).map(toLaunched),
    )
    const earlier = Map.groupBy(this.#permits.values, ({ unit }) => unit)
    const permits: PermitRecord[] = []
    for (const units of services.values()) {
      const ordered = units.flatMap((unit) => {
        const order = permitRulesOf(unit)
        if (order === undefined) return []
        const [isPlaced, own] = [byUnit.has(unit.name), earlier.get(unit.name) ?? []]
        const mayBePlacedSoon =
          !isPlaced && this.#unplacedForMs(unit, unplacedSinceMs) < placementWaitMs
        return { ...toLaunched(unit), ...order, isPlaced, mayBePlacedSoon, permits: own }
      })
      if (ordered.length === 0) continue
      for (const permit of decidePermits(ordered, dependencies)) permits.push(permit)
      yield undefined
    }
    this.#readySinceMs = readySinceMs
    this.#unplacedSinceMs = unplacedSinceMs
    return permits
  }

  #unplacedForMs({ name, hash }: UnitRecord, unplacedSinceMs: Map<string, number>): number {
    const [key, nowMs] = [`${name}/${hash}`, this.#context.clock.monotonicMs()]
    const sinceMs = this.#unplacedSinceMs.get(key) ?? nowMs
    unplacedSinceMs.set(key, sinceMs)
    return nowMs - sinceMs
  }

  #instanceOf(
    { states }: Views,
    { name, hash }: UnitRecord,
    placement: PlacementRecord,
    readySinceMs: Map<string, number>,
  ): Instance {
    const { machine } = placement
    const state = states.get(machine, name)?.value
    const hasCompleted = placement.hash === hash && placement.ended?.active === 'inactive'
    const isDisplaced = placement.hash === hash && placement.displaced === true
    const instance = { machine, state, hasCompleted, isDisplaced }
    if (!isReady(state, hash)) return { ...instance, readyForMs: undefined }
    const nowMs = this.#context.clock.monotonicMs()
    const key = `${machine}/${name}/${state?.containerId}`
    const sinceMs = this.#readySinceMs.get(key) ?? nowMs
    readySinceMs.set(key, sinceMs)
    return { ...instance, readyForMs: nowMs - sinceMs }
  }
}

type Views = ReturnType<typeof clusterViews>
type PlacementsByUnit = ReadonlyMap<string, readonly PlacementRecord[]>

const clusterViews = (
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  onChange: () => void,
) => ({
  units: watchRecords(context, keyspace.units, leaderTerm, onChange),
  placements: watchRecords(context, keyspace.placements, leaderTerm, onChange),
  states: watchRecords(context, keyspace.states, leaderTerm, onChange),
  machines: watchRecords(context, keyspace.machines, leaderTerm, onChange),
  settings: watchRecords(context, keyspace.clusterSettings, leaderTerm, onChange),
})

const isAlive = (machine: MachineRecord | undefined): boolean =>
  machine !== undefined && machine.status !== 'lost' && machine.silent === undefined
