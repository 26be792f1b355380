/**
 * The containers of `compose run` and `compose job`: copies of a service that run once, in addition to the project's
 * own containers.
 */
import { type Flag, replicaNameOf, taskSlotPlaceholder, type ServicePlan } from './plan.ts'
import { withoutOverriddenVariables } from './process.ts'
import { serviceLabelPrefix } from '../../base/protocols/docker-api.ts'
import { scheduleOfService } from '../../base/units/projects.ts'

export interface OneOffOptions {
  /** Unique among the services and the other one-off containers of the project. */
  readonly name: string
  /** Empty means the command of the service. */
  readonly command: readonly string[]
  /** These flags come after the flags of the service, so they take precedence. */
  readonly flags: readonly Flag[]
  readonly hasTerminal: boolean
  /**
   * If true, the container waits only for the services whose namespaces it joins, and not for its other dependencies.
   */
  readonly skipsDependencies: boolean
  /** These words replace both the entrypoint and the command of the service. */
  readonly entrypoint: readonly string[] | undefined
  /** If true, the names of the service resolve to the container too. */
  readonly usesAliases?: boolean | undefined
  /** If true, the cluster destroys the unit when its container has exited. */
  readonly autoRemoves?: boolean | undefined
}

/** The service name of a one-off container. The time makes it unique. */
export const oneOffName = (service: string, nowMs: number): string =>
  `${service}-run-${nowMs.toString(36)}`

const replacedFlags = ['publish', 'name', 'tty']

export const oneOffOf = (
  project: string,
  service: ServicePlan,
  options: OneOffOptions,
): ServicePlan => ({
  ...copyOf(
    project,
    withoutHealthCheck(service),
    replicaNameOf(project, options.name, '1'),
    options,
  ),
  name: options.name,
  waitsForAttach: true,
  ...(options.autoRemoves && { autoRemoves: true }),
})

/** The check of the service, or of its image, says nothing about another command. */
function withoutHealthCheck(service: ServicePlan): ServicePlan {
  const off = { name: 'no-healthcheck', value: undefined }
  const kept = service.flags.filter(({ name }) => name !== off.name && !name.startsWith('health-'))
  return { ...service, flags: [...kept, off] }
}

export interface JobOptions extends Pick<OneOffOptions, 'command' | 'flags' | 'skipsDependencies'> {
  readonly job: string
  /** True if the project runs no other service. The job's instances may then run outside the project's group. */
  readonly isAlone: boolean
}

/** Plans the unit file that all instances of the job share. */
export function jobOf(project: string, service: ServicePlan, options: JobOptions): ServicePlan {
  const { job, isAlone } = options
  const settings = { ...options, hasTerminal: false, entrypoint: undefined }
  const copy = copyOf(project, service, `${job}-${taskSlotPlaceholder}`, settings)
  return { ...copy, job, group: isAlone ? undefined : copy.group }
}

/** The plan of the containers that the project runs for this service. */
export function deployedPlanOf(project: string, service: ServicePlan): ServicePlan {
  if (service.schedule === undefined) return service
  const job = scheduleOfService(project, service.name)
  const options = { job, command: [], flags: [], skipsDependencies: false, isAlone: false }
  return { ...jobOf(project, service, options), replicas: 0 }
}

/**
 * As in Docker Compose, the copy has neither the published ports nor the network aliases of the service, so no request
 * reaches it. `usesAliases` keeps the aliases.
 */
function copyOf(
  project: string,
  { update: _update, hasVirtualAddress: _vip, schedule: _schedule, ...service }: ServicePlan,
  containerName: string,
  options: Omit<OneOffOptions, 'name'>,
): ServicePlan {
  const { command, flags, hasTerminal, skipsDependencies, entrypoint, usesAliases } = options
  // The plan gives names to a service's anonymous volumes, so that they survive updates. The copy drops these names
  // and gets empty volumes, which the engine removes with the container.
  const anonymous = `${project}_${service.name}-${taskSlotPlaceholder}_`
  const kept = service.flags
    .filter((flag) => !replacedFlags.includes(flag.name) && !isDroppedCapability(flag, flags))
    // With the service's labels, a proxy would send the service's requests to the copy.
    .filter(({ name, value }) => name !== 'label' || !value?.startsWith(serviceLabelPrefix))
    .map((flag) => (flag.name === 'network' ? withoutFields(flag, replicaFields) : flag))
    .map((flag) =>
      flag.name === 'network' && !usesAliases ? withoutFields(flag, aliasFields) : flag,
    )
    .map((flag) =>
      flag.name === 'volume' && flag.value?.startsWith(anonymous) === true
        ? { ...flag, value: flag.value.split(':')[1] }
        : flag,
    )
  const own = [
    { name: 'name', value: containerName },
    // Reverse proxies that read labels skip containers with this label.
    { name: 'label', value: 'com.docker.compose.oneoff=True' },
    ...(hasTerminal ? [{ name: 'tty', value: undefined }] : []),
    ...(entrypoint === undefined ? [] : [{ name: 'entrypoint', value: entrypoint[0] ?? '' }]),
  ]
  const entrypointWords = service.command.slice(0, service.entrypointLength ?? 0)
  const words = command.length === 0 ? service.command : [...entrypointWords, ...command]
  return {
    ...service,
    ...(service.hasHostPathData && { pathsOf: `${project}-${service.name}@1.service` }),
    replicas: 1,
    hooks: [],
    dependencies: service.dependencies.filter(({ isBound }) => !skipsDependencies || isBound),
    ports: [],
    servicePorts: [],
    hosts: [],
    forwardsPorts: false,
    overlayNetworks: service.overlayNetworks.map((each) => ({
      ...each,
      aliases: usesAliases ? each.aliases : [],
    })),
    restart: { policy: 'no' },
    flags: [...kept, ...own, ...flags],
    secrets: withoutOverriddenVariables(service.secrets, flags),
    command: entrypoint === undefined ? words : [...entrypoint.slice(1), ...command],
  }
}

/** The address and the name of one replica. */
const replicaFields = /,ip6?=[^,]*|,alias=[^,]*\{\{\.Task\.Slot\}\}/g
const aliasFields = /,alias=[^,]*/g

const withoutFields = ({ name, value }: Flag, fields: RegExp): Flag => ({
  name,
  value: value?.replaceAll(fields, ''),
})

const capabilityOf = ({ value = '' }: Flag): string => value.toUpperCase().replace(/^CAP_/, '')

/** The engine keeps a capability that is both added and dropped, so `--cap-drop` must remove the service's `cap_add`. */
const isDroppedCapability = (flag: Flag, overrides: readonly Flag[]): boolean =>
  flag.name === 'cap-add' &&
  overrides.some((each) => each.name === 'cap-drop' && capabilityOf(each) === capabilityOf(flag))
