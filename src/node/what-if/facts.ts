/** Gathers what `core/what-if` needs from the records. */
import { forEachYielding, sortYielding } from '../../base/concurrency/parts.ts'
import { unitName } from '../../base/ids.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { hasHealthyContainer, isActiveAndHealthy } from '../../base/units/run.ts'
import { serviceOf } from '../../base/units/services.ts'
import { floatingAddresses } from '../../core/records/keyspace.ts'
import type { Situation } from '../../core/volumes/begin.ts'
import type { Container, Fence, LossFacts, ServiceFacts } from '../../core/what-if/types.ts'
import type { TimeSlices } from '../../ports/time-slices.ts'
import { type ClusterRecords, snapshotOf } from '../cluster-state/cluster-records.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { hasReplacedOldFile, needsAgentReport } from '../cluster-state/left-machines.ts'
import type { StoreContext } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { readStartNeeds } from './start-needs.ts'
import type { Consistency, StoreAccess } from '../replica/store-access.ts'
import { readVolumeModel, type VolumeModel } from '../volumes/operations.ts'

interface Context extends Pick<StoreContext, 'clock'> {
  readonly store: StoreAccess
}

interface Options {
  /** The default rejects with JGD_NO_QUORUM, because an answer from old records would be of no use. */
  readonly consistency?: Consistency
  /** The member ids of the voters that do not answer the leader. Only a prediction of the quorum needs them. */
  readonly silentVoters?: readonly number[]
}

export async function readLossFacts(
  context: Context,
  slices: TimeSlices,
  { consistency, silentVoters = [] }: Options = {},
): Promise<LossFacts> {
  const { store, clock } = context
  const { cluster, model } = await readVolumeModel(context, consistency)
  const voters = new Set<number>((await store.view()).voters)
  const silent = cluster.members.filter(({ memberId }) => silentVoters.includes(memberId))
  const addresses = await listRecords(store, floatingAddresses, 'local')
  // A lock ends with its operation, whether that succeeds or not.
  const volumes = cluster.volumes.map(({ isLocked: _isLocked, ...volume }) => volume)
  return {
    nowMs: Math.ceil(model.machines.nowMs),
    machines: [...cluster.machines.values()],
    members: new Set(cluster.members.map(({ machineId }) => machineId)),
    voters: cluster.members.flatMap((each) => (voters.has(each.memberId) ? each.machineId : [])),
    silentVoters: new Set(silent.map(({ machineId }) => machineId)),
    addresses: addresses.map(({ value }) => value),
    snapshot: await snapshotOf({ ...cluster, volumes }, clock),
    fences: await slices.runToEnd(fencesOf(cluster)),
    situations: await slices.runToEnd(situationsOf(model)),
    services: await slices.runToEnd(servicesOf(cluster, model)),
    startNeedsOf: await readStartNeeds(store, cluster, slices),
  }
}

function* fencesOf({ placements, states }: ClusterRecords): Generator<undefined, Fence[]> {
  const fences: Fence[] = []
  yield* forEachYielding(placements, ({ value: placement }) => {
    const { unit, machine, fence, hash } = placement
    if (fence === undefined) return
    const isOldFileGone = hasReplacedOldFile(states.get(`${machine}/${unit}`), hash)
    const times = needsAgentReport(placement, isOldFileGone) ? undefined : fence
    fences.push({ unit: unitName(unit), machine, times })
  })
  return fences
}

function* situationsOf(model: VolumeModel): Generator<undefined, Situation[]> {
  const situations: Situation[] = []
  yield* forEachYielding(model.records.volumes, ({ value: record }) => {
    if (isHostPathsVolume(record.name)) return
    const situation = model.situationOf(record.name)
    if (situation.records[0] === record) situations.push(situation)
  })
  return situations
}

const scheduledUsersOf = (volume: string, model: VolumeModel) =>
  model
    .bundleOf(volume)
    .users.filter(({ isScheduled }) => isScheduled)
    .map(({ name }) => ({
      name: serviceOf(name),
      containers: [],
      dependencies: [],
      hasHostName: false,
      scheduledAs: name,
    }))

function* servicesOf(
  { units, placements, machines, states, volumes }: ClusterRecords,
  model: VolumeModel,
): Generator<undefined, ServiceFacts[]> {
  const services = new Map<string, ServiceFacts & { readonly containers: Container[] }>()
  const seen = new Set<string>()
  const isReady = (id: string): boolean => machines.get(id)?.status === 'ready'
  const add = (unit: string, machine: string, standbys?: readonly string[]): void => {
    const record = units.get(unit)
    const key = `${machine}/${unit}`
    if (record?.desired !== 'launched' || record.ended !== undefined || seen.has(key)) return
    const { job, isOneOff, rollout, overlay } = unitFileOf(record)
    if (job !== undefined || isOneOff || (!isReady(machine) && standbys === undefined)) return
    seen.add(key)
    const name = serviceOf(unit)
    const service = services.get(name) ?? {
      name,
      containers: [] as Container[],
      dependencies: rollout.startConditions.flatMap((each) =>
        each.kind === 'completed' ? [] : serviceOf(each.unit),
      ),
      hasHostName: (overlay?.hosts?.length ?? 0) > 0,
    }
    const state = isReady(machine) ? states.get(key) : undefined
    const isServing =
      state !== undefined && (hasHealthyContainer(state) || isActiveAndHealthy(state))
    // It waits for a dependency, and would do so on any machine.
    if (record.hold !== undefined && !isServing) return
    service.containers.push({
      unit: unitName(unit),
      machine,
      isServing,
      ...(standbys && { standbys }),
    })
    services.set(name, service)
  }
  yield* forEachYielding(placements, ({ value }) => {
    if (value.ended === undefined) add(value.unit, value.machine)
  })
  // The units of a volume that is locked or lost have no placement.
  yield* forEachYielding(volumes, ({ name, machine, isLocked }) => {
    const standbys = isReady(machine) ? undefined : model.situationOf(name).sets[0]?.standbys
    if (isLocked || standbys)
      for (const user of model.bundleOf(name).users) add(user.name, machine, standbys)
  })
  yield* forEachYielding(volumes, (volume) => {
    for (const each of scheduledUsersOf(volume.name, model)) services.set(each.name, each)
  })
  return yield* sortYielding([...services.values()], (a, b) => (a.name < b.name ? -1 : 1))
}
