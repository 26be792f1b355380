/** The plan of a project: the unit settings of each service, and the uploads and builds that the services need. */
import type { Architecture } from '../../base/machines/architecture.ts'
import type { BlobSource } from '../../base/units/blobs.ts'
import type { OverlayNetwork } from '../../base/network/overlay.ts'
import type { StartCondition } from '../../base/units/placement-rules.ts'
import { newDraft } from '../units/docker/draft.ts'
import { longFlag } from '../units/docker/flags.ts'
import type { RestartPolicy } from '../../base/units/lifecycle.ts'
import type { LoadedProject } from './load.ts'
import type { Field, SourceLocation, Report } from './values.ts'
import type { VolumePolicy } from '../../base/units/volume-policy.ts'
import type { ServiceSchedule } from '../../base/units/schedules.ts'

export interface ProjectPlan {
  readonly name: string
  /**
   * If true, the services can run on different machines, connected by the overlay network. If false, they run together
   * on one machine, on the project's own bridge networks.
   */
  readonly isSpread: boolean
  readonly services: readonly ServicePlan[]
}

/**
 * A service, with everything that its unit file needs except the results of uploads and builds. `at` is the service's
 * position in the Compose file.
 */
export interface ServicePlan {
  readonly name: string
  readonly at: SourceLocation
  /** See `LoadedProject.serviceTexts`. */
  readonly composeText?: string
  replicas: number | 'global'
  /** The value of `Group=`. Undefined for a service that may run apart from all others. */
  group: string | undefined
  /** The name of an image, or how to build it. */
  image: string | BuildPlan
  /** The one that `platform` or a constraint requires. */
  architecture?: Architecture
  readonly flags: Flag[]
  command: readonly string[]
  /** The number of words at the start of `command` that come from `entrypoint`. */
  entrypointLength?: number
  hooks?: readonly HookPlan[]
  readonly blobMounts: BlobMountPlan[]
  /** The paths on the user's computer that become volumes, in the format of `BlobMountPlan.displayName`. */
  readonly volumePaths: string[]
  /** The lines `SharedPaths=` and `DisposablePaths=` of the unit file. */
  readonly hostPathLines: string[]
  /** A writable host path of the file ties the service to its machine. */
  hasHostPathData?: true
  /** Only for a copy of such a service: the unit whose machine has the data. */
  readonly pathsOf?: string
  readonly secrets: SecretPlan[]
  readonly networks: NetworkPlan[]
  /** In a spread project, these replace `networks`. */
  readonly overlayNetworks: (Omit<OverlayNetwork, 'serviceAliases'> & {
    readonly isInternal: boolean
  })[]
  /** In the overlay, the names of the service resolve to one address, and not to its containers. */
  hasVirtualAddress?: true
  /** The values of `ServicePort=`. */
  readonly servicePorts: string[]
  /** The values of `ServiceHost=`. */
  hosts?: readonly string[]
  /** If true, the other machines forward the published ports to the machine that runs the service. */
  forwardsPorts: boolean
  /** The path at which the container gets the cluster's read-only docker.sock. */
  clusterSocket?: string
  /** The container starts only when a client is attached to it. */
  readonly waitsForAttach?: true
  /** The cluster destroys the unit when its container has exited. */
  readonly autoRemoves?: true
  /** The file has `mode: replicated-job`. */
  isReplicatedJob?: true
  /** The file has `mode: replicated-job` or `global-job`. */
  hasJobMode?: true
  /**
   * Set only in a plan for `jangada compose job`: the name of that job. It is unrelated to `mode: replicated-job`, and
   * is not part of a project revision.
   */
  readonly job?: string
  /** The service runs only as the job of this schedule. */
  schedule?: ServiceSchedule
  readonly dependencies: Dependency[]
  /**
   * The published ports as `docker ps` shows them. A service port begins with `*`, and then has its address, if any.
   */
  readonly ports: string[]
  restart: {
    readonly policy: RestartPolicy
    readonly delayMs?: number
    readonly attemptsMax?: number
  }
  stopTimeoutSeconds: number
  /** From `update_config`, or the defaults of a spread project. If undefined, all containers are replaced at once. */
  update?: {
    /** 0: all at once. */
    readonly parallelism: number
    /** Absent if the file sets neither `delay` nor `monitor`. */
    readonly times?: {
      /** The update continues with the next containers after the new ones have run for this long. */
      readonly delayMs: number
      /** `up` watches the last new container for this long. */
      readonly monitorMs: number
    }
    /** The leader deploys the earlier revision again if the service fails. */
    readonly rollsBack: boolean
    readonly ignoresErrorRate?: boolean
    readonly startsFirst: boolean
  }
  /** The labels that the machine must have. */
  readonly labels: Map<string, string>
  /** The name or id of the only machine that may run the service. */
  machine: string | undefined
  /** The constraints with `!=`: labels, and names or ids of machines. */
  readonly excluded: { readonly labels: [string, string][]; readonly machines: string[] }
  reservedCpus: string | undefined
  /** The replicas are spread over the values of these labels. */
  readonly spreadLabels: string[]
  replicasPerMachineMax?: number
  /** The unit file gets `Fencing=stop`. */
  isFenced?: true
  /** Only with `isFenced`, if the file names a time, and no volume of the service fails over. */
  fencingTimeoutMs?: number
  /** The policy of the group's volumes. The unit file has it only if the container mounts a named volume. */
  volumePolicy?: VolumePolicy
}

/** A flag of `docker run`, without its dashes. */
export interface Flag {
  readonly name: string
  /** Undefined for a flag without a value. */
  readonly value: string | undefined
}

export interface HookPlan {
  readonly key: 'pre_start' | 'post_start' | 'pre_stop'
  /** The flags of `docker run` or `docker exec`, as words. */
  readonly flags: readonly string[]
  /** Undefined means the image of the service. */
  readonly image: string | undefined
  readonly command: readonly string[]
  /** Only the first replica runs the hook, and the others wait for that replica. */
  readonly runsOnce: boolean
}

export interface BuildPlan {
  /** The name of the service that has the `build` key. Other services may use its image. */
  readonly service: string
  /** The `image` of that service, or an empty string. The built image does not get this name. */
  readonly imageName: string
  readonly context: BlobSource
  readonly args: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
  readonly target: string
  readonly baseImages: readonly string[]
  readonly usesCache: boolean
  readonly pullsAlways: boolean
}

export interface BlobMountPlan {
  readonly source: BlobSource
  /** Identifies the source in messages: the path relative to the project, or the name of a config. */
  readonly displayName: string
  readonly at: SourceLocation
  readonly target: string
  readonly isReadOnly: boolean
}

export interface SecretPlan {
  /** Unique within the project. */
  readonly name: string
  readonly value: Uint8Array
  /** The options of `--secret`. */
  readonly options: string
}

export interface NetworkPlan {
  /** The words after `docker network create`. */
  readonly words: readonly string[]
  /** Other projects may use the network, so it is not recreated when its settings differ. */
  readonly isShared: boolean
  readonly name: string
}

export interface Dependency {
  readonly service: string
  readonly kind: StartCondition['kind']
  /** The dependent service joins a namespace of this service's container, so it restarts with that container. */
  readonly isBound?: true
}

export interface PlanOptions {
  readonly profiles: readonly string[]
  /** The services to plan, with their dependencies. Empty means all services of the active profiles. */
  readonly services: readonly string[]
  /**
   * Paths that become volumes instead of being uploaded, even if they contain files. They are relative to the working
   * directory.
   */
  readonly volumePaths: readonly string[]
  /** The volumes that exist in the cluster. A path that became a volume in an earlier deployment stays one. */
  readonly existingVolumes: ReadonlySet<string>
  /**
   * The networks of the cluster's other projects, or undefined if there are none. `isSpread` is true if the project
   * that uses the network is spread.
   */
  readonly otherNetworks?: readonly { readonly name: string; readonly isSpread: boolean }[]
  /** Whether to spread the project over machines. If undefined, the file decides. */
  readonly spread?: boolean | undefined
}

/** The context passed to every function that reads a service's keys. */
export interface ServiceContext {
  readonly project: LoadedProject
  readonly options: PlanOptions
  readonly report: Report
  readonly isSpread: boolean
  /** The top level of the Compose file. */
  readonly root: Field
  /** The keys of the service. */
  readonly service: Field
  readonly plan: ServicePlan
}

/** Maps each Swarm template to the unit file specifier that replaces it. */
export const swarmTemplateSpecifiers: Readonly<Record<string, string>> = {
  'Node.Hostname': '%H',
  'Node.ID': '%m',
  'Service.Name': '%p',
  'Task.Name': '%p-%i',
  'Task.Slot': '%i',
}
export const swarmTemplatePattern =
  /\{\{\s*\.(Node\.Hostname|Node\.ID|Service\.Name|Task\.Name|Task\.Slot)\s*\}\}/g
/** The flags in which Swarm replaces templates, and those that have the container's name. */
export const flagsWithSwarmTemplates: ReadonlySet<string> = new Set([
  'hostname',
  'env',
  'volume',
  'mount',
  'name',
  'network',
])
export const taskSlotPlaceholder = '{{.Task.Slot}}'

/** Adds a flag. If `docker run` would refuse the flag, reports the reason at `field` instead. */
export function addFlag(
  { plan }: ServiceContext,
  field: Field,
  name: string,
  value?: string,
): void {
  const handling = longFlag(name)?.handling
  const context = { variable: () => undefined, read: () => ({ kind: 'later' }) as const }
  const sample = value?.replaceAll(swarmTemplatePattern, 'x') ?? 'true'
  const refusal =
    handling?.kind === 'refused' ? handling.reason : handling?.apply(newDraft(), sample, context)
  if (refusal !== undefined) field.error(refusal)
  else if (!plan.flags.some((each) => each.name === name && each.value === value))
    plan.flags.push({ name, value })
}

/** Joins the fields of `--mount`, `--network` and similar flags as CSV. */
export const joinFields = (fields: readonly string[]): string =>
  fields.map((field) => (/[",]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field)).join(',')

/** Compares the values of placement constraints. Swarm ignores their case. */
export const isSameValue = (value: string, other: string | undefined): boolean =>
  value.toLowerCase() === other?.toLowerCase()

/** The `--name` of a service's container. */
export const replicaNameOf = (project: string, service: string, instance: string): string =>
  `${project}-${service}-${instance}`

/** The named volumes that are on the service's machine, and must stay with it. */
export const namedVolumesOf = ({ flags }: ServicePlan): string[] =>
  flags.flatMap(({ name: flag, value = '' }) => {
    // A volume with options or another driver is usually on a file server, which all machines reach.
    const isLocal = /,volume-driver=local(?:,|$)/.test(value) && !value.includes('volume-opt=')
    if (flag === 'mount' && isLocal) return /source=([^,]+)/.exec(value)?.[1] ?? []
    return flag === 'volume' ? (/^[^/:][^:]*/.exec(value)?.[0] ?? []) : []
  })
