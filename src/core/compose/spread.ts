/**
 * Decides whether a project runs on one machine or is spread over several, and which services of a spread project stay
 * together.
 */
import { isDockerSocket, joinsOverlay, wantsClusterSocket } from './docker-socket.ts'
import { declaredName } from './declarations.ts'
import { namedVolumesOf, taskSlotPlaceholder, type PlanOptions, type ServicePlan } from './plan.ts'
import type { Field } from './values.ts'

interface Obstacle {
  readonly field: Field
  /** The text that follows "because" in a message. */
  readonly reason: string
  /** The warning to print if `--spread` overrides the obstacle. Undefined if the obstacle cannot be overridden. */
  readonly effect?: string
  /** The file's author expects the effect, so the project is spread even without `--spread`. */
  readonly isExpected?: boolean
}

/**
 * `options.spread` is the user's choice, or else the mode of the running project. If it is undefined, the file decides:
 * the project is spread if it uses Swarm features or shares a network with a spread project. Even then, the project
 * stays on one machine if it uses a feature that cannot work across machines.
 */
export function decideSpread(project: string, root: Field, options: PlanOptions): boolean {
  const sharedWithSpreadProjects = sharedNetworks(project, root, options, true)
  const obstacles = sharedNetworks(project, root, options, false).map(({ field, name }) => ({
    field,
    reason: `it shares ${name} with a project that runs on one machine`,
    effect: `a project on ${name} is not spread, and cannot reach this one. Deploy it with --spread too`,
  }))
  const isWanted = options.spread ?? (sharedWithSpreadProjects.length > 0 || isStack(root))
  const isSpread = isWanted && spreadsDespiteObstacles(root, obstacles, options.spread)
  for (const { field, name } of isSpread ? [] : sharedWithSpreadProjects)
    field.warn(
      `a project on ${name} is spread, and cannot reach this one, which runs on one machine`,
    )
  return isSpread
}

/**
 * The networks of this file that other projects also use. `isSpread` selects spread projects or single-machine
 * projects.
 */
function sharedNetworks(
  project: string,
  root: Field,
  { otherNetworks = [] }: PlanOptions,
  isSpread: boolean,
): readonly { readonly field: Field; readonly name: string }[] {
  return root
    .get('networks')
    .entries()
    .map(([key, field]) => ({ field, name: declaredName(project, key, field).name }))
    .filter(({ name }) =>
      otherNetworks.some((each) => each.name === name && each.isSpread === isSpread),
    )
}

/** Reports the obstacles to spreading, and returns whether the project is spread anyway. */
function spreadsDespiteObstacles(
  root: Field,
  more: readonly Obstacle[],
  wanted: boolean | undefined,
): boolean {
  const obstacles = [...networkObstacles(root), ...more, ...socketObstacles(root)]
  const blocking =
    obstacles.find(({ effect }) => effect === undefined) ??
    obstacles.find(({ isExpected }) => isExpected !== true)
  if (wanted === undefined && blocking !== undefined) {
    const way = blocking.effect === undefined ? '' : '. To spread it anyway: --spread'
    blocking.field.warn(`the project runs on one machine, because ${blocking.reason}${way}`)
    return false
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
    const keys = [deploy.get('restart_policy'), service.get('x-hosts')]
    return replicas > 1 || keys.some(({ isSet }) => isSet) || hasSwarmOnlyKey(service)
  }
  return root.get('services').entries().some(asksForCluster) || hasOverlayNetwork(root)
}

/**
 * Whether the file uses a Swarm-only feature and has no `depends_on` condition (Swarm refuses conditions). Replicas and
 * restart policies are not Swarm-only, because Docker Compose supports them too.
 */
export function isWrittenForSwarm(root: Field): boolean {
  const services = root
    .get('services')
    .entries()
    .map(([, service]) => service)
  const hasCondition = services
    .flatMap((service) => service.get('depends_on').entries())
    .some(([, field]) => (field.get('condition').text() ?? 'service_started') !== 'service_started')
  return !hasCondition && (services.some(hasSwarmOnlyKey) || hasOverlayNetwork(root))
}

function hasSwarmOnlyKey(service: Field): boolean {
  const deploy = service.get('deploy')
  const isGlobal = deploy.get('mode').text()?.startsWith('global') === true
  return isGlobal || ['placement', 'labels', 'update_config'].some((key) => deploy.get(key).isSet)
}

const hasOverlayNetwork = (root: Field): boolean =>
  root
    .get('networks')
    .entries()
    .some(([, network]) => network.get('driver').text() === 'overlay')

function networkObstacles(root: Field): readonly Obstacle[] {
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
    .flatMap(([, field]): Obstacle | [] => {
      const driver = field.get('driver').text() ?? 'bridge'
      if (driver !== 'bridge' && driver !== 'overlay')
        return { field, reason: `a network has the driver ${driver}` }
      if (field.get('enable_ipv6').boolean() === true)
        return { field, reason: 'a network has IPv6' }
      return []
    })
  return [...fixed, ...declared]
}

/**
 * A service that mounts docker.sock usually looks for the other containers of its project. In a spread project, the
 * engine's socket would show only those on the same machine.
 */
function socketObstacles(root: Field): readonly Obstacle[] {
  const services = root.get('services').entries()
  const isSocket = (item: Field): boolean =>
    isDockerSocket((item.isMapping ? item.get('source') : item).text()?.split(':')[0] ?? '')
  return services.flatMap(([name, service]) => {
    const field = service.get('volumes').items().find(isSocket)
    if (field === undefined) return []
    if (wantsClusterSocket(root, service))
      return services.flatMap(([other, keys]) => unlistedService(root, other, keys) ?? [])
    // A global service expects to see only its own machine, unless it passes the socket on to other services.
    const isGlobal = service.get('deploy').get('mode').text()?.startsWith('global') === true
    const passesSocketOn = /socket-proxy/.test(service.get('image').text() ?? '')
    if (isGlobal && !passesSocketOn) return []
    return {
      field,
      // Swarm's engines also list only their own containers.
      isExpected: isPlacedBySwarmRole(service) && !passesSocketOn,
      reason: `${name} finds containers through docker.sock, which shows only one machine`,
      effect: `${name} sees only the containers of its own machine through docker.sock. If it only lists containers, add "x-cluster-socket: true" to it`,
    }
  })
}

const isPlacedBySwarmRole = (service: Field): boolean =>
  service
    .get('deploy')
    .get('placement')
    .get('constraints')
    .items()
    .some((constraint) => /^\s*node\.role\b/i.test(constraint.text() ?? ''))

/**
 * Returns an obstacle if the service has labels but is outside the overlay. The cluster's socket lists only containers
 * in the overlay, so a proxy would not find the service.
 */
function unlistedService(root: Field, name: string, service: Field): Obstacle | undefined {
  const labels = [
    service.get('labels'),
    service.get('label_file'),
    service.get('deploy').get('labels'),
  ]
  const field = labels.find(({ isSet }) => isSet)
  if (field === undefined || joinsOverlay(root, service)) return undefined
  return {
    field,
    reason: `a proxy could not find ${name}, which has no network of its own`,
    effect: `a proxy does not find ${name}, which has no network of its own`,
  }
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

/**
 * Returns advice to append to a message about two services that cannot share a machine. Without `second`, the message is
 * about the replicas of `first`. The advice may be empty.
 */
export type ConflictAdvice = (first: string, second?: string) => string

/** Advises `--spread` only if the project can be spread and the containers could then run on different machines. */
export const spreadAdvice =
  (project: string, root: Field, services: readonly ServicePlan[]): ConflictAdvice =>
  (first, second) => {
    const groups = groupsOf(project, services)
    const stayTogether =
      first === second || (groups.has(first) && groups.get(first) === groups.get(second ?? first))
    if (stayTogether || networkObstacles(root).length > 0) return ''
    return '. To run them on different machines, use --spread'
  }

function shareableResourcesOf(service: ServicePlan): readonly string[] {
  const { name, dependencies } = service
  const owners = dependencies.flatMap((each) => (each.isBound ? each.service : []))
  return [
    ...namedVolumesOf(service).map(
      (volume) => `volume ${volume.replaceAll(taskSlotPlaceholder, '1')}`,
    ),
    ...[name, ...owners].map((each) => `container ${each}`),
  ]
}
