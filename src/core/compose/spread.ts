/** Decides whether a project runs on one machine or is spread, and which services of a spread project stay together. */
import { sharedNameOf } from './networks.ts'
import { instanceTemplate, type ServicePlan } from './plan.ts'
import type { Field } from './values.ts'

interface Obstacle {
  readonly field: Field
  /** Continues a sentence that begins with "because". */
  readonly reason: string
  /** The warning to print with `--spread`. Undefined: the project cannot be spread. */
  readonly effect?: string
}

/**
 * `wanted` is the user's choice, or else the mode of the running project. If it is undefined, a stack file is spread
 * unless it uses a feature that works only on one machine.
 */
export function decideSpread(project: string, root: Field, wanted: boolean | undefined): boolean {
  if (wanted === false || (wanted === undefined && !isStack(root))) return false
  const obstacles = [...networkObstacles(project, root), ...socketObstacles(root)]
  if (wanted === undefined) {
    const { field, reason, effect } = obstacles.find((each) => !each.effect) ?? obstacles[0] ?? {}
    const way = effect === undefined ? '' : '. To spread it anyway: --spread'
    field?.warn(`the project runs on one machine, because ${reason}${way}`)
    return obstacles.length === 0
  }
  for (const { field, reason, effect } of obstacles) {
    if (effect !== undefined) field.warn(effect)
    else
      field.error(
        `the project cannot be spread, because ${reason}. Remove this, or use --no-spread`,
      )
  }
  return true
}

/** Whether the file uses cluster features. Resource limits do not count, because Docker Compose supports them too. */
function isStack(root: Field): boolean {
  const asksForCluster = ([, service]: readonly [string, Field]): boolean => {
    const deploy = service.get('deploy')
    const replicas = Number(deploy.get('replicas').text() ?? service.get('scale').text() ?? 1)
    const keys = ['placement', 'labels', 'restart_policy', 'update_config']
    const isGlobal = deploy.get('mode').text()?.startsWith('global') === true
    return replicas > 1 || isGlobal || keys.some((key) => deploy.get(key).isSet)
  }
  const networks = root.get('networks').entries()
  return (
    root.get('services').entries().some(asksForCluster) ||
    networks.some(([, network]) => network.get('driver').text() === 'overlay')
  )
}

function networkObstacles(project: string, root: Field): readonly Obstacle[] {
  const uses = root
    .get('services')
    .entries()
    .flatMap(([, service]) => service.get('networks').entries())
  const fixed = uses
    .flatMap(([, use]) => [use.get('ipv4_address'), use.get('ipv6_address')])
    .filter((field) => (field.text() ?? '') !== '')
    .map((field) => ({ field, reason: 'a container has a fixed address' }))
  const declared = root
    .get('networks')
    .entries()
    .flatMap(([key, field]): Obstacle | [] => {
      const driver = field.get('driver').text() ?? 'bridge'
      const name = sharedNameOf(project, key, field)
      if (driver !== 'bridge' && driver !== 'overlay')
        return { field, reason: `a network has the driver ${driver}` }
      if (field.get('enable_ipv6').boolean() === true)
        return { field, reason: 'a network has IPv6' }
      if (field.get('internal').boolean() === true) {
        const effect =
          'in a spread project, the containers of an internal network can reach other networks too'
        return { field, reason: 'a network is internal', effect }
      }
      if (name === undefined) return []
      const effect = `only projects that are spread too can reach this project on ${name}`
      return { field, reason: `it shares ${name} with other projects`, effect }
    })
  return [...fixed, ...declared]
}

/**
 * A service that mounts docker.sock usually looks for the other containers of its project. A global service is exempt,
 * because it expects to see only the engine of its own machine.
 */
function socketObstacles(root: Field): readonly Obstacle[] {
  return root
    .get('services')
    .entries()
    .filter(
      ([, service]) => service.get('deploy').get('mode').text()?.startsWith('global') !== true,
    )
    .flatMap(([name, service]) =>
      service
        .get('volumes')
        .items()
        .filter((item) =>
          /^[^:]*\/docker\.sock(?::|$)/.test(
            (item.isMapping ? item.get('source') : item).text() ?? '',
          ),
        )
        .map((field) => ({
          field,
          reason: `${name} finds containers through docker.sock, which shows only one machine`,
          effect: `${name} sees only the containers of its own machine through docker.sock`,
        })),
    )
}

/**
 * Services that share a volume or a namespace must run on one machine. Returns the groups by service. A group is named
 * after its first service in alphabetical order. A service that shares nothing has no group.
 */
export function groupsOf(
  project: string,
  services: readonly ServicePlan[],
): ReadonlyMap<string, string> {
  const candidates = services.filter(({ replicas }) => replicas !== 'global')
  let sets = candidates.map((service) => ({
    names: [service.name],
    shared: new Set(shareableResourcesOf(service)),
  }))
  for (const resource of new Set(candidates.flatMap(shareableResourcesOf))) {
    const users = sets.filter(({ shared }) => shared.has(resource))
    const merged = {
      names: users.flatMap(({ names }) => names).toSorted(),
      shared: new Set(users.flatMap(({ shared }) => [...shared])),
    }
    sets = [...sets.filter((each) => !users.includes(each)), merged]
  }
  return new Map(
    sets
      .filter(({ names }) => names.length > 1)
      .flatMap(({ names }) => names.map((name) => [name, `${project}-${names[0]}`.slice(0, 128)])),
  )
}

function shareableResourcesOf({ name, flags, dependencies }: ServicePlan): readonly string[] {
  const volumes = flags.flatMap(({ name: flag, value = '' }) => {
    // A volume with options or another driver is usually on a file server, which all machines reach.
    const isLocal = /,volume-driver=local(?:,|$)/.test(value) && !value.includes('volume-opt=')
    if (flag === 'mount' && isLocal) return /source=([^,]+)/.exec(value)?.[1] ?? []
    return flag === 'volume' ? (/^[^/:][^:]*/.exec(value)?.[0] ?? []) : []
  })
  const owners = dependencies.flatMap(({ service, isBound }) => (isBound ? service : []))
  return [
    ...volumes.map((volume) => `volume ${volume.replaceAll(instanceTemplate, '1')}`),
    ...[name, ...owners].map((service) => `container ${service}`),
  ]
}
