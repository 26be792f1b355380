/** The container of `compose run`: a copy of a service that runs once, beside the project. */
import { containerNameOf, type Flag, type ServicePlan } from './plan.ts'

export interface OneOffOptions {
  /** Unique among the services and the other one-off containers of the project. */
  readonly name: string
  /** Empty: the command of the service. */
  readonly command: readonly string[]
  /** These flags come after the flags of the service, so they take precedence. */
  readonly flags: readonly Flag[]
  readonly hasTerminal: boolean
  /** The container does not wait for other services, unless it joins their namespaces. */
  readonly skipsDependencies: boolean
  /** These words replace both the entrypoint and the command of the service. */
  readonly entrypoint: readonly string[] | undefined
}

/** The service name of a one-off container. The time makes it unique. */
export const oneOffName = (service: string, nowMs: number): string =>
  `${service}-run-${nowMs.toString(36)}`

const replacedFlags = ['publish', 'name', 'tty']

/** As in Docker Compose, the copy has neither the ports nor the names of the service, so no request reaches it. */
export function oneOffOf(
  project: string,
  { update: _update, ...service }: ServicePlan,
  { name, command, flags, hasTerminal, skipsDependencies, entrypoint }: OneOffOptions,
): ServicePlan {
  const kept = service.flags
    .filter((flag) => !replacedFlags.includes(flag.name))
    .map((flag) => (flag.name === 'network' ? withoutAddresses(flag) : flag))
  const own = [
    { name: 'name', value: containerNameOf(project, name, '1') },
    // Proxies that read labels skip such containers.
    { name: 'label', value: 'com.docker.compose.oneoff=True' },
    ...(hasTerminal ? [{ name: 'tty', value: undefined }] : []),
    ...(entrypoint === undefined ? [] : [{ name: 'entrypoint', value: entrypoint[0] ?? '' }]),
  ]
  const entrypointWords = service.command.slice(0, service.entrypointLength ?? 0)
  const words = command.length === 0 ? service.command : [...entrypointWords, ...command]
  return {
    ...service,
    name,
    replicas: 1,
    dependencies: service.dependencies.filter(({ isBound }) => !skipsDependencies || isBound),
    ports: [],
    servicePorts: [],
    forwardsPorts: false,
    overlayNetworks: service.overlayNetworks.map((each) => ({ ...each, aliases: [] })),
    restart: { policy: 'no' },
    flags: [...kept, ...own, ...flags],
    command: entrypoint === undefined ? words : [...entrypoint.slice(1), ...command],
    waitsForAttach: true,
  }
}

const withoutAddresses = ({ name, value }: Flag): Flag => ({
  name,
  value: value?.replaceAll(/,(?:alias|ip|ip6)=[^,]*/g, ''),
})
