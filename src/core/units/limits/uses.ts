/**
 * Finds what a unit uses that other units may use too. The facts about its container come from the request that the
 * engine would get. `Needs` would not do: it leaves out what the scheduler cannot reserve.
 */
import { type PortRange, rangeOfPort } from '../../../base/network/port-ranges.ts'
import type { BlobMount } from '../../../base/units/blobs.ts'
import type { ContainerSpec } from '../../../base/units/container-spec.ts'
import type { PlacementRules } from '../../../base/units/placement-rules.ts'
import { splitOnce } from '../docker-values.ts'
import { createdNetworks } from '../docker/network-create.ts'
import {
  anyMachine,
  networksOf,
  type ParsedFile,
  requestOnAnyMachine,
  volumesOf,
} from '../privileged-settings.ts'
import { valuesOfKey } from '../sections/service.ts'
import type { HostUnitSpec, LocatedOption, UnitSpec } from '../types.ts'
import { onceForInstances } from '../instances.ts'

export interface UnitUses {
  readonly name: string
  /** Each as `Section.Key`. */
  readonly keys: readonly string[]
  /** The long names, without dashes. */
  readonly flags: readonly string[]
  readonly rules: PlacementRules
  readonly before: readonly string[]
  /** The units that start before this one, and stop after it. */
  readonly awaited: readonly string[]
  /** The values of `PathsOf=` and `Project=` in `[X-Compose]`. */
  readonly pathsOf: readonly string[]
  readonly projects: readonly string[]
  readonly volumes: readonly string[]
  readonly networks: readonly string[]
  /** The value of `--name`. */
  readonly containerName: string | undefined
  /** `read` also if the blob is the image. */
  readonly blobAccess: 'none' | 'read' | 'write'
  readonly hostPorts: readonly PortRange[]
  readonly servicePorts: readonly PortRange[]
  readonly isJob: boolean
}

const noContainer = {
  flags: [],
  volumes: [],
  networks: [],
  containerName: undefined,
  blobAccess: 'none',
  hostPorts: [],
  servicePorts: [],
  isJob: false,
} as const

const requestOf = onceForInstances(requestOnAnyMachine)

const keysOf = (options: readonly LocatedOption[]): readonly string[] => [
  ...new Set(options.map(({ section, name }) => `${section}.${name}`)),
]

/**
 * Undefined if the request is known only on a machine. A template has the uses of any instance. If its file is valid
 * only for some instances, it has no container, and each instance is checked when it is created.
 */
export function usesOfContainer(parsed: ParsedFile): UnitUses | undefined {
  const { spec, options } = parsed
  const { before, after, requires, bindsTo } = spec.dependencies
  const composeValues = (key: string): readonly string[] =>
    valuesOfKey(options, 'X-Compose', key).map(({ value }) => value)
  const ofFile = {
    name: spec.name,
    keys: keysOf(options),
    rules: spec.placement,
    before,
    awaited: [...after, ...requires, ...bindsTo, ...spec.startConditions.map(({ unit }) => unit)],
    pathsOf: composeValues('PathsOf'),
    projects: composeValues('Project'),
  }
  const request = requestOf(parsed)
  if (request === undefined)
    return spec.kind === 'template' ? { ...ofFile, ...noContainer } : undefined
  const { container, blobMounts } = request
  return {
    ...ofFile,
    flags: request.flags,
    volumes: volumesOf(container),
    networks: [
      ...createdNetworks(spec).map(({ network }) => network.Name),
      ...networksOf(container),
      ...(spec.overlay?.networks ?? []).map(({ name }) => name),
    ],
    containerName: spec.containerName,
    blobAccess: blobAccessOf(spec.blobs, blobMounts),
    hostPorts: portsOfRequest(container),
    servicePorts: (spec.overlay?.ports ?? []).map(rangeOfPort),
    isJob: spec.job !== undefined,
  }
}

function blobAccessOf(
  blobs: readonly string[],
  mounts: readonly BlobMount[],
): UnitUses['blobAccess'] {
  if (mounts.some(({ isReadOnly }) => !isReadOnly)) return 'write'
  return blobs.length > 0 || mounts.length > 0 ? 'read' : 'none'
}

/** A host unit runs as root, so only what it asks of the cluster counts. Its other keys are those of systemd. */
export const usesOfHostUnit = ({ name, options, placement, dependencies }: HostUnitSpec) =>
  ({
    ...noContainer,
    name,
    keys: keysOf(options.filter(({ section }) => section === 'X-Fleet')),
    rules: placement,
    before: dependencies.before,
    awaited: [],
    pathsOf: [],
    projects: [],
  }) satisfies UnitUses

/**
 * The ports of its machine that a unit may publish. If the request is known only on a machine, as with some environment
 * files, they are those that the unit reserves.
 */
export function hostPortsOf(spec: UnitSpec): readonly PortRange[] {
  const mayPublish = spec.runsAs === 'container' && spec.mayPublishPorts && spec.kind !== 'template'
  const request = mayPublish ? requestOf({ spec, options: [] }) : undefined
  if (request !== undefined) return portsOfRequest(request.container)
  return spec.needs.ports.map(({ port, ip }) => {
    const [number, protocol = 'tcp'] = splitOnce(port, '/')
    return { protocol, first: Number(number), last: Number(number), address: ip }
  })
}

/** Linux's default range of ephemeral ports, and the range that the engine uses if it cannot read that. */
const ephemeral = { first: 32_768, last: 65_535, isEphemeral: true } as const

function portsOfRequest({ HostConfig = {} }: ContainerSpec): readonly PortRange[] {
  const { PortBindings = {}, PublishAllPorts = false, NetworkMode } = HostConfig
  if (NetworkMode === 'host' || NetworkMode === 'none') return []
  const bound = Object.entries(PortBindings).flatMap(([port, bindings]) =>
    bindings.map(({ HostIp: address, HostPort }): PortRange => {
      const [, protocol = 'tcp'] = splitOnce(port, '/')
      const [first = 0, last = first] = HostPort.split('-').map(Number)
      return last === 0 ? { protocol, address, ...ephemeral } : { protocol, address, first, last }
    }),
  )
  const protocols = PublishAllPorts ? ['tcp', 'udp', 'sctp'] : []
  return [...bound, ...protocols.map((protocol) => ({ protocol, address: '', ...ephemeral }))]
}

/**
 * Stands for every instance of a service, and for every run and attempt of a job. No service has that many replicas.
 * It is a number, so that it is valid in most places where the real ones are.
 */
export const anyInstanceNumber = 59_371

const placeholders = [String(anyInstanceNumber), ...Object.values(anyMachine)]

/** The part of a name before the first placeholder for the instance or the machine. Undefined if it has none. */
export function fixedStartOf(name: string): string | undefined {
  const positions = placeholders.map((each) => name.indexOf(each)).filter((at) => at >= 0)
  return positions.length === 0 ? undefined : name.slice(0, Math.min(...positions))
}
