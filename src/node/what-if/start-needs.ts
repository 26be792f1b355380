/** What the agent of a new machine needs in order to start a unit, as far as the records tell. */
import { Pairs } from '../../base/collections/pairs.ts'
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { machineId } from '../../base/ids.ts'
import { blobOfImage } from '../../base/units/blobs.ts'
import { admissions } from '../../core/records/keyspace.ts'
import { maySendImages } from '../../core/trust/image-sender.ts'
import { containerFor, coreosEnvironment } from '../../core/units/container.ts'
import { isImageReference } from '../../core/units/docker/run.ts'
import { pinnableImageOf } from '../../core/units/pinnable-image.ts'
import type { ContainerUnitSpec } from '../../core/units/types.ts'
import type { LossFacts, StartNeeds } from '../../core/what-if/types.ts'
import type { TimeSlices } from '../../ports/time-slices.ts'
import type { ClusterRecords } from '../cluster-state/cluster-records.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { containerUnitOf, unitFileOf } from '../cluster-state/unit-files.ts'
import type { StoreAccess } from '../replica/store-access.ts'

interface Images {
  /** Pairs each image with the machines that have a container of it. The leader knows no other source for a copy. */
  readonly users: Pairs
  /** The images of which a container has a registry's digest. */
  readonly pulled: Set<string>
  readonly maySend: (from: string, to: string) => boolean
}

export async function readStartNeeds(
  store: StoreAccess,
  { states, units, machines }: ClusterRecords,
  slices: TimeSlices,
): Promise<LossFacts['startNeedsOf']> {
  const admitted = await listRecords(store, admissions, 'local')
  const ceilings = new Map(admitted.map(({ value }) => [value.machineId, value.roleCeiling]))
  const maySend = (from: string, to: string): boolean => {
    const source = machines.get(from)
    const receiver = machines.get(to)
    if (source === undefined || receiver === undefined) return false
    return maySendImages(source, receiver, ceilings.get(from) === 'worker')
  }
  const images: Images = { users: new Pairs(), pulled: new Set(), maySend }
  await slices.runToEnd(
    forEachYielding(states.values(), ({ unit, machine, image, imageDigest, registryDigest }) => {
      const record = units.get(unit)
      if (record === undefined || imageDigest === '') return
      images.users.set(image, machine, true)
      if (registryDigest !== undefined) images.pulled.add(unitFileOf(record).image)
    }),
  )
  return (unit, machine) => {
    const record = units.get(unit)
    const spec = record && !record.ended ? containerUnitOf(unit, record.file) : undefined
    if (record === undefined || spec === undefined) return { neighbours: [], blobs: [], files: [] }
    const { requires, bindsTo, systemServices } = spec.dependencies
    const required = [...requires, ...bindsTo].filter(
      (other) => units.has(other) && !systemServices.includes(other),
    )
    const awaited =
      spec.orderScope === 'cluster' ? [] : spec.startConditions.map((each) => each.unit)
    const neighbours = [...required, ...awaited]
    const image = localImageOf(spec, machine, images)
    // A unit that starts first may write the files.
    const waits =
      neighbours.length > 0 ||
      spec.dependencies.after.some((other) => units.has(other)) ||
      spec.steps.some(({ action }) => action.kind === 'sleep')
    const files = waits ? [] : filesOf(spec, record.file, machine)
    return { neighbours, blobs: spec.blobs, files, ...(image && { image }) }
  }
}

function localImageOf(
  spec: ContainerUnitSpec,
  machine: string,
  images: Images,
): StartNeeds['image'] {
  const name = spec.image
  if (!isImageReference(name) || blobOfImage(name) !== undefined) return undefined
  const mayFetch = spec.pullPolicy !== 'never'
  // A unit that cannot pin its image records no digest, even if the image has one.
  if (mayFetch && (images.pulled.has(name) || pinnableImageOf(spec) === undefined)) return undefined
  const users = [...images.users.secondsOf(name)]
  // The first pull has not ended yet.
  if (mayFetch && users.length === 0) return undefined
  return {
    name,
    sources: users.filter((id) => id === machine || (mayFetch && images.maySend(id, machine))),
  }
}

/** The files without which the agent refuses the unit. Leaves out paths with a specifier or a variable. */
function filesOf(spec: ContainerUnitSpec, text: string, machine: string): string[] {
  const facts = {
    machineId: machineId(machine),
    hostname: 'host',
    address: '0.0.0.0',
    files: new Map(),
  }
  const pathsWith = (
    environmentFiles: ContainerUnitSpec['environmentFiles'],
  ): readonly string[] => {
    const result = containerFor({ ...spec, environmentFiles }, facts)
    return result.kind === 'needs-files' ? result.paths : []
  }
  const required = spec.environmentFiles.filter(({ optional }) => !optional)
  const ofFlags = pathsWith([])
  const paths = required.length === 0 ? ofFlags : [...pathsWith(required), ...ofFlags]
  return paths.filter((path) => path !== coreosEnvironment && text.split(/[\s="']/).includes(path))
}
