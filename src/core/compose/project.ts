/**
 * Plans a Compose project: chooses its services, reads each of them, and checks that they can run together.
 *
 * The services of a plain Compose file run on one machine, as one group, on Docker networks of their own. The services
 * of a Swarm stack file are spread over the machines (`spread.ts`). `docs/reference/compose-files.md` says what each key means.
 */
import { projectLabel } from '../../base/units/container-spec.ts'
import { firstUnitOf } from '../../base/units/projects.ts'
import { parseContainerUnit } from '../units/container-unit.ts'
import { isPrivilegedUnit } from '../units/privileged-settings.ts'
import { readImage } from './build.ts'
import { assignCopies } from './copies.ts'
import { checkDefaultRestart, checkExclusions, readDeploy, readPullPolicy } from './deploy.ts'
import { assignFencing } from './fencing.ts'
import type { LoadedProject } from './load.ts'
import { readMounts, volumesFromServices } from './mounts.ts'
import { canForwardPorts, hasFixedPort, readNetworks, sharedNameOf } from './networks.ts'
import {
  addFlag,
  isSameValue,
  replicaNameOf,
  taskSlotPlaceholder,
  type PlanOptions,
  type ProjectPlan,
  type ServiceContext,
  type ServicePlan,
} from './plan.ts'
import { readProcess } from './process.ts'
import { readSchedule } from './schedule.ts'
import { type ConflictAdvice, decideSpread, groupsOf, spreadAdvice } from './spread.ts'
import { withFittingTexts } from './texts.ts'
import { placeholders, unitFileOf } from './unit-file.ts'
import { reportUnitProblem } from './unit-problems.ts'
import { Field, Report } from './values.ts'
import { readHooks } from './hooks.ts'
import { readHosts } from './hosts.ts'

export const serviceNamePattern = /^[a-zA-Z0-9][\w.-]{0,127}$/

/** The default of `stop_grace_period`. */
const stopTimeoutSeconds = 10

/** The plan is usable only if `report` has no errors afterwards. */
export function planProject(
  project: LoadedProject,
  options: PlanOptions,
  report: Report,
): ProjectPlan {
  const root = new Field(project.root, project.root.at, '', report)
  const names = chooseServices(project, root, options)
  const isSpread = decideSpread(project.name, root, options)
  const shared = { project, options, report, root, isSpread }
  const services = withFittingTexts(names.map((name) => readService(shared, name)))
  // Mark these keys as known. `version` has had no meaning since Compose 2, and a declaration has none until it is used.
  for (const key of ['version', 'name', 'networks', 'volumes', 'configs', 'secrets', 'models'])
    root.get(key)
  if (root.get('services').isSet) root.rejectOtherKeys()
  else root.error('the file has no "services"')
  const fieldOf = ({ name }: ServicePlan): Field => root.get('services').get(name)
  for (const service of services)
    keepUsableDependencies(service, services, fieldOf(service), isSpread)
  let all: readonly ServicePlan[] | undefined
  const readAll = () => (all ??= servicesOfFile(shared, services))
  const groups = isSpread ? groupsOf(project.name, readAll()) : oneGroupOf(shared, services)
  for (const service of services) service.group = groups.get(service.name)
  assignFencing(root, services, groups)
  assignCopies(project.name, root, services, (service) =>
    service.group === undefined
      ? [service]
      : readAll().filter(
          ({ name, replicas }) => replicas !== 'global' && groups.get(name) === service.group,
        ),
  )
  const advise: ConflictAdvice = isSpread ? () => '' : spreadAdvice(project.name, root, services)
  for (const [group, members] of Map.groupBy(services, (each) => each.group))
    if (group !== undefined) checkOneMachine(members, fieldOf, isSpread, advise)
  if (!isSpread) checkGlobalServices(services, fieldOf)
  checkExclusions(services, fieldOf, advise)
  checkPorts(services, fieldOf)
  checkDefaultRestart(root, services)
  checkNestedPaths(services, fieldOf)
  const plan = { name: project.name, isSpread, services }
  if (report.errors.length > 0) return plan
  for (const service of services) checkUnitFile(plan, service, fieldOf(service))
  checkSharedUploads(plan, fieldOf)
  return plan
}

/** The names of the chosen services and of their transitive dependencies. Dependencies come first. */
function chooseServices(
  { lookup }: LoadedProject,
  root: Field,
  options: PlanOptions,
): readonly string[] {
  const all = new Map(root.get('services').entries())
  const fromVariable = (lookup('COMPOSE_PROFILES') ?? '').split(',').map((each) => each.trim())
  const profiles = options.profiles.length > 0 ? options.profiles : fromVariable
  const isActive = (service: Field): boolean => {
    const own = service.get('profiles').texts()
    return own.length === 0 || profiles.includes('*') || own.some((each) => profiles.includes(each))
  }
  const chosen = new Set<string>()
  const add = (name: string, use: Field, path: readonly string[]): void => {
    const service = all.get(name)
    if (service === undefined) return use.error(`the project has no service ${name}`)
    if (path.includes(name))
      return use.error(`the services depend on each other: ${[...path, name].join(' → ')}`)
    if (chosen.has(name)) return undefined
    for (const [other, field] of neededServices(service)) {
      const isOptional = field.isMapping && field.get('required').boolean() === false
      const candidate = all.get(other)
      if (!isOptional || (candidate !== undefined && isActive(candidate)))
        add(other, field, [...path, name])
    }
    chosen.add(name)
    return undefined
  }
  const active = [...all].flatMap(([name, service]) => (isActive(service) ? name : []))
  for (const name of options.services.length > 0 ? options.services : active)
    add(name, root.get('services'), [])
  return [...chosen]
}

function neededServices(service: Field): readonly (readonly [string, Field])[] {
  const named = (field: Field, pattern: RegExp): (readonly [string, Field])[] =>
    field.items().flatMap(
      (item) =>
        pattern
          .exec(item.text() ?? '')
          ?.slice(1)
          .map((name) => [name, item] as const) ?? [],
    )
  return [
    ...service.get('depends_on').entries(),
    ...named(service.get('links'), /^([^:]+)/),
    ...volumesFromServices(service),
    ...['network_mode', 'pid', 'ipc'].flatMap((key) => named(service.get(key), /^service:(.*)$/)),
  ]
}

type ProjectContext = Omit<ServiceContext, 'service' | 'plan'>

function readService(shared: ProjectContext, name: string): ServicePlan {
  const { project, root } = shared
  const service = root.get('services').get(name)
  const plan: ServicePlan = {
    name,
    at: service.at,
    composeText: project.serviceTexts.get(name) ?? '',
    replicas: 1,
    group: undefined,
    image: '',
    flags: [],
    command: [],
    blobMounts: [],
    volumePaths: [],
    hostPathLines: [],
    secrets: [],
    networks: [],
    overlayNetworks: [],
    servicePorts: [],
    forwardsPorts: false,
    spreadLabels: [],
    dependencies: [],
    ports: [],
    restart: { policy: 'no' },
    stopTimeoutSeconds,
    labels: new Map(),
    machine: undefined,
    excluded: { labels: [], machines: [] },
    reservedCpus: undefined,
  }
  const context = { ...shared, service, plan }
  if (!serviceNamePattern.test(name))
    service.error('the name of a service has only letters, digits, "_", "." and "-"')
  addFlag(context, service, 'name', replicaNameOf(project.name, name, taskSlotPlaceholder))
  // Proxies and dashboards read these two labels.
  addFlag(context, service, 'label', `${projectLabel}=${project.name}`)
  addFlag(context, service, 'label', `com.docker.compose.service=${name}`)
  for (const read of [readImage, readPullPolicy, readNetworks, readMounts, readProcess, readDeploy])
    read(context)
  readHosts(context)
  readSchedule(context)
  readHooks(context)
  plan.forwardsPorts = canForwardPorts(context)
  service.get('profiles')
  service.rejectOtherKeys()
  return plan
}

/** Removes the dependencies on services that do not run, or that do not run on the same machines. */
function keepUsableDependencies(
  service: ServicePlan,
  all: readonly ServicePlan[],
  field: Field,
  isSpread: boolean,
): void {
  const usable = service.dependencies.filter(({ service: name, isBound }) => {
    const other = all.find((each) => each.name === name)
    const isEverywhere = other?.replicas === 'global'
    if (isBound && (isEverywhere || service.replicas === 'global')) {
      field.error(`a global service cannot share a namespace, as ${service.name} and ${name} do`)
    }
    if (other?.schedule !== undefined)
      field.error(`the service cannot depend on ${name}, which runs only on its schedule`)
    if (other === undefined || other.replicas === 0) return false
    if (isSpread || service.replicas !== 'global' || isEverywhere) return true
    return (
      field.warn(`a global service does not wait for ${name}, which runs on one machine`) ?? false
    )
  })
  service.dependencies.splice(0, Infinity, ...usable)
}

/** The group of each service of a project that is not spread. */
function oneGroupOf(
  { project, root }: ProjectContext,
  services: readonly ServicePlan[],
): ReadonlyMap<string, string> {
  const group = singleMachineGroupOf(project.name, services, root)
  const globals = services.flatMap(({ name, replicas }) => (replicas === 'global' ? name : []))
  const names = root
    .get('services')
    .entries()
    .map(([name]) => name)
  return new Map(names.filter((name) => !globals.includes(name)).map((name) => [name, group]))
}

/**
 * The chosen `services`, and the others of the file. Groups cover the whole file, so that "up SERVICE" does not move a
 * service away from the others.
 */
function servicesOfFile(shared: ProjectContext, services: readonly ServicePlan[]): ServicePlan[] {
  const { project, root } = shared
  // A separate report discards the problems of services that were not chosen.
  const report = new Report()
  const quiet = { ...shared, report, root: new Field(project.root, project.root.at, '', report) }
  return root
    .get('services')
    .entries()
    .map(([name]) => services.find((each) => each.name === name) ?? readService(quiet, name))
}

function checkOneMachine(
  services: readonly ServicePlan[],
  fieldOf: (service: ServicePlan) => Field,
  isSpread: boolean,
  advise: ConflictAdvice,
): void {
  const together = isSpread
    ? 'services that share a volume or a namespace run on one machine'
    : 'the project runs on one machine'
  const grouped = services.filter(({ replicas }) => replicas !== 'global' && replicas > 0)
  const required = new Map<string, { readonly value: string; readonly by: string }>()
  for (const service of grouped) {
    const { name, replicas, labels, machine, ports } = service
    const constraints = [...labels].map(
      ([label, value]) => [`node.labels.${label}`, value] as const,
    )
    for (const [key, value] of machine === undefined
      ? constraints
      : [...constraints, ['the machine', machine] as const]) {
      const other = required.get(key) ?? { value, by: name }
      required.set(key, other)
      if (isSameValue(value, other.value)) continue
      fieldOf(service).error(
        `${together}, but ${key} must be ${value} for ${name} and ${other.value} for ${other.by}${advise(name, other.by)}`,
      )
    }
    if (replicas === 1) continue
    if (hasFixedPort(ports)) {
      service.replicas = 1
      const advice = advise(name) || '. To run more replicas, put a proxy in front of them'
      fieldOf(service).warn(
        `only 1 of ${replicas} replicas runs: replicas run on the same machine, and cannot publish the same port${advice}`,
      )
    } else
      fieldOf(service).warn(`all ${replicas} replicas run on the same machine, because ${together}`)
  }
}

function checkGlobalServices(
  services: readonly ServicePlan[],
  fieldOf: (service: ServicePlan) => Field,
): void {
  if (services.every(({ replicas }) => replicas === 'global' || replicas === 0)) return
  for (const service of services.filter(
    ({ replicas, networks }) => replicas === 'global' && networks.length > 0,
  )) {
    fieldOf(service).warn(
      'the project is not spread, so its networks do not connect machines. This global service can reach the other services by name only on the machine where they run',
    )
  }
}

/** Warns if several services publish the same port. Only one unit on a machine can bind it. */
function checkPorts(
  services: readonly ServicePlan[],
  fieldOf: (service: ServicePlan) => Field,
): void {
  const owners = new Map<string, string>()
  for (const service of services.filter(({ replicas }) => replicas !== 0)) {
    for (const port of service.ports.filter((each) => !each.includes('any->'))) {
      // A service port has one owner, whichever address it names.
      const hostPort = port.replace(/->.*\//, '/').replace(/^\*[^:]*/, '*')
      const owner = owners.get(hostPort)
      if (owner === undefined) owners.set(hostPort, service.name)
      else if (owner !== service.name || !hostPort.startsWith('*'))
        fieldOf(service).warn(
          `${owner} publishes ${hostPort} already, and only one container per machine can bind a port. Choose another port`,
        )
    }
  }
}

/**
 * Warns about nested paths. Each path becomes a separate volume, so the volume for `./data` does not contain
 * `./data/db`.
 */
function checkNestedPaths(
  services: readonly ServicePlan[],
  fieldOf: (service: ServicePlan) => Field,
): void {
  const all = new Set(services.flatMap(({ volumePaths }) => volumePaths))
  for (const service of services) {
    for (const outer of service.volumePaths) {
      const inner = [...all].find((each) => each.startsWith(`${outer}/`))
      if (inner === undefined) continue
      fieldOf(service).warn(
        `${outer} and ${inner} become separate volumes, so the first does not contain the second. To share files, mount the same path`,
      )
    }
  }
}

/**
 * The `Group=` of a single-machine project. Two such projects must run on the same machine to use a shared network. So
 * the group is named after the first shared network, or after the project if it has no shared network.
 */
function singleMachineGroupOf(
  project: string,
  services: readonly ServicePlan[],
  root: Field,
): string {
  const grouped = services.filter(({ replicas }) => replicas !== 'global')
  const shared = grouped.flatMap(({ networks }) =>
    networks.flatMap(({ name, isShared }) => (isShared ? name : [])),
  )
  const declared = root
    .get('networks')
    .entries()
    .flatMap(([key, field]) => {
      const name = sharedNameOf(project, key, field)
      return name === undefined ? [] : [{ name, field }]
    })
  const [first, ...others] = declared
  for (const { name, field } of others.filter((each) => shared.includes(each.name))) {
    field.warn(
      `the project runs on the same machine as the projects that use the network ${first?.name}. It cannot always reach those that use the network ${name}, because they may be on other machines`,
    )
  }
  // The name is written into the unit file without quotes.
  if (first !== undefined && !/^[a-zA-Z0-9][\w.-]*$/.test(first.name))
    first.field.error(`"${first.name}" is not a name for a network. Is a variable empty?`)
  return first?.name ?? project
}

function parseDraft(project: ProjectPlan, service: ServicePlan) {
  const unit = firstUnitOf(project.name, service)
  return parseContainerUnit(unit, unitFileOf(project, service, placeholders), { isNew: true })
}

/** Whether only a privileged user may deploy the service. */
export function isPrivilegedService(project: ProjectPlan, service: ServicePlan): boolean {
  const parsed = parseDraft(project, service)
  return !parsed.ok || isPrivilegedUnit(parsed.spec)
}

/**
 * Warns if a privileged and an unprivileged service mount the same upload, and one of them can write to it. They get
 * separate copies (`copyName`), so one does not see what the other writes.
 */
function checkSharedUploads(project: ProjectPlan, fieldOf: (service: ServicePlan) => Field): void {
  const mounts = project.services.flatMap((service) =>
    service.blobMounts.map((mount) => ({ ...mount, service })),
  )
  for (const [label, uses] of Map.groupBy(mounts, (each) => each.displayName)) {
    const writer = uses.find(({ isReadOnly }) => !isReadOnly)?.service
    if (writer === undefined || uses.length === 1) continue
    const isPrivileged = isPrivilegedService(project, writer)
    for (const { service } of uses) {
      if (isPrivilegedService(project, service) === isPrivileged) continue
      fieldOf(service).warn(
        `the service does not see what ${writer.name} writes to ${label}, because only one of the two is privileged. To share data, use a volume`,
      )
    }
  }
}

function checkUnitFile(project: ProjectPlan, service: ServicePlan, field: Field): void {
  const parsed = parseDraft(project, service)
  if (!parsed.ok) for (const problem of parsed.problems) reportUnitProblem(field, problem)
}
