/** Gathers what `core/what-if` needs: the records, and the files and images that only some machines have. */
import { forEachYielding, sortYielding } from '../../base/concurrency/parts.ts'
import { type MachineId, unitName } from '../../base/ids.ts'
import { blobOfImage } from '../../base/units/blobs.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { hasHealthyContainer, isActiveAndHealthy } from '../../base/units/run.ts'
import { serviceOf } from '../../base/units/services.ts'
import { floatingAddresses } from '../../core/records/keyspace.ts'
import { isImageReference } from '../../core/units/docker/run.ts'
import { pinnableImageOf } from '../../core/units/pinnable-image.ts'
import type { Situation } from '../../core/volumes/begin.ts'
import type {
  Container,
  Fence,
  Loss,
  LossFacts,
  ServiceFacts,
  StartNeeds,
} from '../../core/what-if/types.ts'
import type { Log } from '../../ports/log.ts'
import type { TimeSlices } from '../../ports/time-slices.ts'
import type { Blobs } from '../blobs/blobs.ts'
import { askMachines } from '../cluster-state/ask-machines.ts'
import { type ClusterRecords, snapshotOf } from '../cluster-state/cluster-records.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { hasReplacedOldFile, needsAgentReport } from '../cluster-state/left-machines.ts'
import type { StoreContext } from '../cluster-state/record-access.ts'
import { containerUnitOf, unitFileOf } from '../cluster-state/unit-files.ts'
import { askedImagesMax } from './calls.ts'
import type { Consistency, StoreAccess } from '../replica/store-access.ts'
import { readVolumeModel, type VolumeModel } from '../volumes/operations.ts'

/** Resolves with those of the images that the machine has. */
type FindImages = (machine: MachineId, names: string[]) => Promise<readonly string[]>

interface Context extends Pick<StoreContext, 'clock'> {
  readonly store: StoreAccess
  readonly log: Log
  /** Without it, all images count as available. */
  readonly findImages?: FindImages
}

/** By the name of an image: the machines that have it. */
type ImageHolders = ReadonlyMap<string, readonly string[]>

/** By default it rejects with JGD_NO_QUORUM, because an answer from old records would be of no use. */
export async function readLossFacts(
  context: Context,
  slices: TimeSlices,
  consistency?: Consistency,
): Promise<LossFacts> {
  const { store, clock } = context
  const { cluster, model } = await readVolumeModel(context, consistency)
  const voters = new Set<number>((await store.view()).voters)
  const addresses = await listRecords(store, floatingAddresses, 'local')
  const holders = await findImageHolders(context, cluster, slices)
  // A lock ends with its operation, whether that succeeds or not.
  const volumes = cluster.volumes.map(({ isLocked: _isLocked, ...volume }) => volume)
  return {
    nowMs: Math.ceil(model.machines.nowMs),
    machines: [...cluster.machines.values()],
    members: new Set(cluster.members.map(({ machineId }) => machineId)),
    voters: cluster.members.flatMap((each) => (voters.has(each.memberId) ? each.machineId : [])),
    addresses: addresses.map(({ value }) => value),
    snapshot: await snapshotOf({ ...cluster, volumes }, clock),
    fences: await slices.runToEnd(fencesOf(cluster)),
    situations: await slices.runToEnd(situationsOf(model)),
    services: await slices.runToEnd(servicesOf(cluster, model)),
    startNeedsOf: (unit) => startNeedsOf(unit, cluster, holders),
  }
}

/** Asks the members for their blobs, if one of them is among the machines. */
export async function readLoss(
  blobs: Pick<Blobs, 'findOnlyOn'> | undefined,
  facts: LossFacts,
  machines: ReadonlySet<string>,
): Promise<Loss> {
  const members = facts.machines.flatMap(({ id, status }) =>
    status === 'ready' && facts.members.has(id) ? id : [],
  )
  const others = members.filter((id) => !machines.has(id))
  let lost = new Set<string>()
  for (const id of members.filter((each) => machines.has(each)))
    lost = lost.union((await blobs?.findOnlyOn(id, others)) ?? lost)
  return { machines, blobs: lost }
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
  const add = (unit: string, machine: string): void => {
    const record = units.get(unit)
    const key = `${machine}/${unit}`
    if (record?.desired !== 'launched' || record.ended !== undefined || seen.has(key)) return
    const { job, isOneOff, rollout, overlay } = unitFileOf(record)
    if (job !== undefined || isOneOff || machines.get(machine)?.status !== 'ready') return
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
    const state = states.get(key)
    const isServing =
      state !== undefined && (hasHealthyContainer(state) || isActiveAndHealthy(state))
    // It waits for a dependency, and would do so on any machine.
    if (record.hold !== undefined && !isServing) return
    service.containers.push({ unit: unitName(unit), machine, isServing })
    services.set(name, service)
  }
  yield* forEachYielding(placements, ({ value }) => {
    if (value.ended === undefined) add(value.unit, value.machine)
  })
  // The units of a locked volume have no placement for a moment.
  yield* forEachYielding(volumes, ({ name, machine, isLocked }) => {
    if (isLocked) for (const user of model.bundleOf(name).users) add(user.name, machine)
  })
  yield* forEachYielding(volumes, (volume) => {
    for (const each of scheduledUsersOf(volume.name, model)) services.set(each.name, each)
  })
  return yield* sortYielding([...services.values()], (a, b) => (a.name < b.name ? -1 : 1))
}

/** Only for the images of which no container has a registry's digest. Images beyond the limit count as available. */
async function findImageHolders(
  context: Context,
  { states, units, machines }: ClusterRecords,
  slices: TimeSlices,
): Promise<ImageHolders> {
  const { findImages } = context
  if (findImages === undefined) return new Map()
  const used = new Set<string>()
  const pulled = new Set<string>()
  await slices.runToEnd(
    forEachYielding(states.values(), ({ unit, imageDigest, registryDigest }) => {
      const record = units.get(unit)
      if (record === undefined || imageDigest === '') return
      const { image, job } = unitFileOf(record)
      if (registryDigest !== undefined) pulled.add(image)
      if (job === undefined && isImageReference(image) && !blobOfImage(image)) used.add(image)
    }),
  )
  const names = [...used.difference(pulled)].slice(0, askedImagesMax)
  const holders = new Map<string, string[]>(names.map((name) => [name, []]))
  if (names.length === 0) return holders
  const ready = [...machines.values()].filter(({ status }) => status === 'ready')
  const responses = await askMachines(context, ready, (id) => findImages(id, names))
  await slices.runToEnd(
    forEachYielding(responses, ({ machine, response = [] }) => {
      for (const name of response) holders.get(name)?.push(machine.id)
    }),
  )
  return holders
}

function startNeedsOf(name: string, { units }: ClusterRecords, images: ImageHolders): StartNeeds {
  const record = units.get(name)
  const spec = record && !record.ended ? containerUnitOf(name, record.file) : undefined
  if (spec === undefined) return { neighbours: [], blobs: [] }
  const { requires, bindsTo, systemServices } = spec.dependencies
  const required = [...requires, ...bindsTo].filter(
    (other) => units.has(other) && !systemServices.includes(other),
  )
  const awaited = spec.orderScope === 'cluster' ? [] : spec.startConditions.map(({ unit }) => unit)
  // Other units record no digest even if their image has one.
  const isLocal = spec.pullPolicy === 'never' || pinnableImageOf(spec) !== undefined
  const holders = isLocal ? images.get(spec.image) : undefined
  return {
    neighbours: [...required, ...awaited],
    blobs: spec.blobs,
    ...(holders && { image: { name: spec.image, holders } }),
  }
}
