/**
 * The parsed files of all units, for lists, plans and the leader. Parsing one file takes a fraction of a
 * millisecond, so each file is parsed once, and many files are parsed in time slices.
 */
import type { VolumeLabels } from '../../base/units/container-spec.ts'
import { describeError } from '../../base/errors.ts'
import { revision, unitName } from '../../base/ids.ts'
import type { OverlaySettings } from '../../base/network/overlay.ts'
import type { PortRange } from '../../base/network/port-ranges.ts'
import { hostPathsVolumeOf, type Needs, noNeeds } from '../../base/units/resources.ts'
import { type PlacementRules } from '../../base/units/placement-rules.ts'
import type { SchedulerUnit } from '../../core/placement/types.ts'
import { units } from '../../core/records/keyspace.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import { parseUnitName, unitTypeOf } from '../../core/units/names.ts'
import { createdNetworks } from '../../core/units/docker/network-create.ts'
import type { ContainerUnitSpec, ParseResult } from '../../core/units/types.ts'
import { hostPortsOf } from '../../core/units/limits/uses.ts'
import { hasStartHooks } from '../../core/units/hooks.ts'
import { InstanceParser } from '../../core/units/instances.ts'
import { parseUnit } from '../../core/units/unit.ts'
import { type Clock, sleep, untilTickMs } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { timeSlicedReader } from './record-access.ts'
import { listUnits, readFile } from './units.ts'
import { type RolloutRules } from '../../core/rollout/types.ts'
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { pinnableImageOf, registryImagesOf } from '../../core/units/pinnable-image.ts'
import { onlyReadsVolumes, writtenDataOf } from '../../core/units/written-data.ts'

/** The facts in a unit's file that placement and the API need. */
export interface UnitFile {
  readonly description: string
  readonly isGlobal: boolean
  /** See `ContainerUnitSpec.image`. */
  readonly image: string
  readonly registries: ContainerUnitSpec['registries']
  /** The images that decide the unit's architectures, because its file does not. Absent instead of empty. */
  readonly imagesToCheck?: readonly string[]
  readonly needs: Needs
  /** See `hostPortsOf`. Absent instead of empty. */
  readonly hostPorts?: readonly PortRange[]
  /** See `ContainerUnitSpec.links`. Absent instead of empty. */
  readonly links?: readonly string[]
  /** See `ContainerUnitSpec.project`. */
  readonly project?: string
  readonly otherData?: ContainerUnitSpec['otherData']
  readonly volumePolicy?: ContainerUnitSpec['volumePolicy']
  readonly onlyReadsVolumes?: true
  readonly volumeLabels?: VolumeLabels
  /** The names of the secrets that the unit uses. */
  readonly secrets: readonly string[]
  /** The digests of the blobs that the unit uses. */
  readonly blobs: readonly string[]
  /** The job's name, if the unit is a job instance. */
  readonly job?: string
  /** The unit has `WaitForAttach=true`, as the containers of `compose run` do. */
  readonly isOneOff?: true
  /** See `ContainerUnitSpec.autoRemoves`. */
  readonly autoRemoves?: true
  readonly overlay?: OverlaySettings
  readonly hasClusterSocket?: true
  /** The names of the engine's networks that the unit creates. Absent instead of empty. */
  readonly networks?: readonly string[]
  /** Absent instead of empty. */
  readonly forwardedPorts?: ContainerUnitSpec['forwardedPorts']
  /** Only for a unit with rolling updates. */
  readonly update?: ContainerUnitSpec['update']
  readonly rollout: RolloutRules
  /** Undefined for a file that this binary does not understand. */
  readonly rules: PlacementRules | undefined
}

/** Twice the number of units that the scheduler is designed for. The oldest entry is dropped first. */
const filesMax = 200_000

interface HashedFile {
  readonly hash: string
  readonly file: UnitFile
}

/**
 * The last two files of each unit, by unit name. `parseUnitFiles` and `forgetUnitFile` drop removed units. One file
 * would not be enough: a request that checks new files would evict the current ones, and the leader's controllers
 * would parse those again, all in one turn of the event loop.
 */
const parsedFiles = new Map<string, HashedFile & { readonly other: HashedFile | undefined }>()

export function unitFileOf(
  unit: Pick<UnitRecord, 'name' | 'revision' | 'hash' | 'file'>,
): UnitFile {
  const { name, revision: hash = unit.hash, file } = unit
  const cached = parsedFiles.get(name)
  if (cached?.hash === hash) return cached.file
  const parsed = cached?.other?.hash === hash ? cached.other.file : parseOrShare(name, file)
  const other = cached && { hash: cached.hash, file: cached.file }
  parsedFiles.set(name, { hash, file: parsed, other })
  if (parsedFiles.size > filesMax) {
    for (const oldest of parsedFiles.keys().take(1)) parsedFiles.delete(oldest)
  }
  return parsed
}

/** Maximum total length of the texts in `sharedFiles`. At this limit, the whole map is cleared. */
const sharedCharactersMax = 4_000_000
/** Keyed by file text: the parsed files that do not depend on the name of the instance. */
const sharedFiles = new Map<string, UnitFile>()
let sharedCharacters = 0

function forgetSharedFiles(): void {
  sharedFiles.clear()
  sharedCharacters = 0
}

const parser = new InstanceParser()

/** For what `UnitFile` lacks. Undefined for a host unit, and for a file that this binary does not understand. */
export function containerUnitOf(name: string, text: string): ContainerUnitSpec | undefined {
  const parsed = parser.parse(name, text)
  return parsed.ok && parsed.spec.runsAs === 'container' ? parsed.spec : undefined
}

/** The instances of a template have the same text. They share one result if their names cannot affect it. */
function parseOrShare(name: string, text: string): UnitFile {
  if (!isIndependentOfName(name, text)) return toUnitFile(parser.parse(name, text))
  const shared = sharedFiles.get(text)
  if (shared !== undefined) return shared
  const parsed = parser.parse(name, text)
  const file = toUnitFile(parsed)
  // Do not share the result for a host unit: its validity also depends on the length of its name.
  if (!parsed.ok || parsed.spec.runsAs === 'host') return file
  // Each instance has its own host paths.
  if (file.needs.volumes?.includes(hostPathsVolumeOf(name))) return file
  if (sharedCharacters + text.length > sharedCharactersMax) forgetSharedFiles()
  sharedFiles.set(text, file)
  sharedCharacters += text.length
  return file
}

/**
 * Matches escapes too, because an escape such as `\x25` can encode the `%` of a specifier. A backslash at the end of a
 * line or before a quote encodes nothing.
 */
const specifierOrEscape = /%|\\(?!["\n])/

/**
 * Whether the unit is an instance of a service, and its file neither has a specifier nor names the unit itself or
 * its template.
 */
function isIndependentOfName(name: string, text: string): boolean {
  if (specifierOrEscape.test(text) || text.includes(name)) return false
  if (unitTypeOf(name) !== 'service') return false
  const parsed = parseUnitName(name)
  const template = parsed.ok ? parsed.name.templateName : undefined
  return template !== undefined && !text.includes(template)
}

export function toUnitFile(parsed: ParseResult): UnitFile {
  const noUses = {
    image: '',
    registries: [],
    needs: noNeeds,
    secrets: [],
    blobs: [],
    rollout: noRollout,
  }
  if (!parsed.ok) return { description: '', isGlobal: false, ...noUses, rules: undefined }
  const hostPorts = hostPortsOf(parsed.spec)
  const ports = hostPorts.length > 0 && { hostPorts }
  if (parsed.spec.runsAs === 'host') {
    const { description, needs, placement: rules, otherData } = parsed.spec
    const rollout = { ...noRollout, isGlobal: rules.global }
    const file = { description, isGlobal: rules.global, ...noUses, needs, ...ports, rules, rollout }
    return { ...file, ...(otherData && { otherData }) }
  }
  const { description, image, needs, secrets, blobs, placement, otherData } = parsed.spec
  const { overlay, forwardedPorts, update, registries, volumePolicy, links, project } = parsed.spec
  const networks = createdNetworks(parsed.spec).map(({ network }) => network.Name)
  const imagesToCheck = placement.architectures ? [] : registryImagesOf(parsed.spec)
  return {
    description,
    isGlobal: placement.global,
    rules: placement,
    image,
    registries,
    needs,
    secrets,
    blobs,
    ...ports,
    ...(links.length > 0 && { links }),
    ...(project !== undefined && { project }),
    ...(imagesToCheck.length > 0 && { imagesToCheck }),
    ...(otherData && { otherData }),
    ...(volumePolicy && { volumePolicy }),
    ...(parsed.spec.volumeLabels && { volumeLabels: parsed.spec.volumeLabels }),
    ...(onlyReadsVolumes(parsed.spec) && { onlyReadsVolumes: true }),
    ...(parsed.spec.job && { job: parsed.spec.job.job }),
    ...(parsed.spec.waitsForAttach && { isOneOff: true }),
    ...(parsed.spec.autoRemoves && { autoRemoves: true }),
    ...(overlay && { overlay }),
    ...(parsed.spec.clusterSocket !== undefined && { hasClusterSocket: true }),
    ...(networks.length > 0 && { networks }),
    ...(forwardedPorts.length > 0 && { forwardedPorts }),
    ...(update && { update }),
    rollout: rolloutRulesOf(parsed.spec),
  }
}

const noRollout: RolloutRules = {
  update: undefined,
  startConditions: [],
  isOrderedAcrossMachines: false,
  isGlobal: false,
  task: undefined,
  secrets: [],
  networks: {},
  groupPlacement: undefined,
}

const isGrouped = ({ group, machineOf }: PlacementRules): boolean =>
  group !== undefined || machineOf.length > 0

/** Whether the unit cannot go to another machine on its own. */
export const isTiedToMachine = ({ placement, needs }: ContainerUnitSpec): boolean =>
  placement.global ||
  placement.machineId !== undefined ||
  isGrouped(placement) ||
  (needs.volumes ?? []).length > 0

function rolloutRulesOf(spec: ContainerUnitSpec): RolloutRules {
  const { update, startConditions, secrets, placement, needs } = spec
  const own = createdNetworks(spec).filter(({ acceptsExisting }) => !acceptsExisting)
  const hasHosts = (spec.overlay?.hosts ?? []).length > 0
  const writtenData = writtenDataOf(spec)
  return {
    update,
    startConditions,
    secrets,
    ...(writtenData.length > 0 && { writtenData }),
    isGlobal: placement.global,
    ...(!isTiedToMachine(spec) && { mayChangeMachine: true }),
    isOrderedAcrossMachines: spec.orderScope === 'cluster',
    ...(hasStartHooks(spec) && { hasStartHooks: true }),
    ...(hasHosts && update?.ignoresErrorRate !== true && { comparesErrorRates: true }),
    task: spec.waitsForAttach ? 'one-off' : spec.hasJobMode ? 'job-mode' : undefined,
    networks: Object.fromEntries(own.map(({ network }) => [network.Name, JSON.stringify(network)])),
    groupPlacement: isGrouped(placement)
      ? toHex(sha1(utf8(JSON.stringify([placement, needs]))))
      : undefined,
  }
}

/**
 * Whether the unit has ended, and no longer needs its machine. An ended job instance still needs its machine, which
 * holds the result until the job stores the result and deletes the unit.
 */
export const noLongerNeedsMachine = (unit: UnitRecord): boolean =>
  unit.ended !== undefined && unitFileOf(unit).job === undefined

/**
 * Whether the container keeps running when its machine may no longer run the unit (`core/placement/displaced.ts`). A
 * plain unit leaves at once, as in fleet.
 */
export function isDisplaceable(unit: UnitRecord): boolean {
  const { update, rules, project, job, isOneOff } = unitFileOf(unit)
  if (rules === undefined || (update ?? rules.group ?? project) === undefined) return false
  if (rules.global || rules.needsSystemd || rules.machineOf.length > 0) return false
  return job === undefined && !isOneOff && unit.desired === 'launched' && unit.ended === undefined
}

/** Whether a rolling update can move the unit without other units, and run two copies of it meanwhile. */
export function movesInTurn(unit: UnitRecord): boolean {
  const { update, rules } = unitFileOf(unit)
  if (update === undefined || rules === undefined) return false
  return rules.group === undefined && rules.fencing !== 'stop' && isDisplaceable(unit)
}

/** See `pinnableImageOf`. The file is parsed under the name of its service, so the image does not depend on an instance. */
export function pinnableImageIn(service: string, file: string): string | undefined {
  const parsed = parseUnit(service, file)
  return parsed.ok ? pinnableImageOf(parsed.spec) : undefined
}

/** Whether the leader adds `imageArchitectures` to the unit, once the cluster has several architectures. */
export const needsImageCheck = (unit: UnitRecord): boolean =>
  unit.imageArchitectures === undefined && unitFileOf(unit).imagesToCheck !== undefined

export function forgetUnitFile(name: string): void {
  parsedFiles.delete(name)
}

/**
 * The unit as the scheduler sees it. Undefined for a template, and for a file that this binary does not
 * understand.
 */
export function schedulerUnitOf(record: UnitRecord): SchedulerUnit | undefined {
  const { needs, rules, job, isOneOff } = unitFileOf(record)
  const parsed = parseUnitName(record.name)
  if (rules === undefined || !parsed.ok || parsed.name.kind === 'template') return undefined
  const { imageArchitectures: architectures } = record
  const unit = {
    name: unitName(record.name),
    wanted: record.desired !== 'inactive',
    needs,
    rules: architectures === undefined ? rules : { architectures, ...rules },
    ...(isOneOff && { isOneOff }),
  }
  return job === undefined ? unit : { ...unit, isJobInstance: true }
}

/** `all` must be the complete list of units. Parses their new files, and forgets units that are not in `all`. */
export async function parseUnitFiles(
  all: ReadonlyMap<string, UnitRecord>,
  clock: Clock,
  signal?: AbortSignal,
): Promise<void> {
  const slices = new TimeSlices(clock, signal)
  if (parsedFiles.size > all.size) {
    for (const name of parsedFiles.keys()) if (!all.has(name)) parsedFiles.delete(name)
    forgetSharedFiles()
  }
  for (const unit of all.values()) {
    unitFileOf(unit)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    if (signal?.aborted === true) return
  }
}

type LocalStore = Pick<StoreAccess, 'range' | 'watch'>

export interface ParseAheadOptions {
  /** Undefined while this machine is not a Raft member, and so cannot become the leader. */
  readonly store: () => LocalStore | undefined
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

/** The pause before checking again whether this machine is a member, and before restarting a broken watch. */
const retryMs = 1000

/**
 * Parses all unit files in advance, on every member. A new leader needs all of them
 * for its first plan. If it parsed thousands of files only then, its event loop would be blocked for so long
 * that its followers would elect another leader. Runs until `signal` aborts. Never rejects.
 */
export async function parseUnitFilesAhead(options: ParseAheadOptions): Promise<void> {
  const { store, clock, log, signal } = options
  while (!signal.aborted) {
    const localStore = store()
    try {
      if (localStore !== undefined) await followUnitFiles(localStore, options)
    } catch (error) {
      log.debug('cannot parse unit files in advance', { cause: describeError(error) })
    }
    await sleep(clock, untilTickMs(clock, retryMs), signal)
  }
}

async function followUnitFiles(
  store: LocalStore,
  { clock, signal }: ParseAheadOptions,
): Promise<void> {
  const slices = new TimeSlices(clock, signal)
  const { revision: at } = await store.range({ key: units.prefix }, 'local')
  const listed = await listUnits(timeSlicedReader({ store, clock }), { at })
  await parseUnitFiles(new Map(listed.map(({ value }) => [value.name, value])), clock, signal)
  const fromRevision = revision(at + 1)
  for await (const { events } of store.watch({ ...units.range, fromRevision }, signal)) {
    for (const event of events) {
      if (slices.isSliceOver) await slices.yieldToEventLoop()
      if (event.kind === 'delete') forgetUnitFile(units.partsOf(event.key).join('/'))
      const unit = event.kind === 'put' ? units.read(event.item)?.value : undefined
      if (unit === undefined || parsedFiles.get(unit.name)?.hash === (unit.revision ?? unit.hash))
        continue
      const file = unit.file ?? (await readFile(store, unit.name, unit.revision))
      if (file !== undefined) unitFileOf({ ...unit, file })
    }
  }
}
