/** The keys that control a service's placement, replicas and lifecycle: `deploy`, `restart`, `scale`, `depends_on`. */
import {
  type Architecture,
  architectures,
  parseArchitecture,
  parsePlatform,
} from '../../base/machines/architecture.ts'
import { serviceLabelPrefix } from '../../base/protocols/docker-api.ts'
import { listNames } from '../../base/text/text.ts'
import { parseNanoCpus } from '../units/docker-values.ts'
import { hasFixedPort } from './networks.ts'
import { volumesFromServices } from './mounts.ts'
import { addFlag, isSameValue, type ServiceContext, type ServicePlan } from './plan.ts'
import { addGpus, addValues, durationMs } from './process.ts'
import { type ConflictAdvice, isWrittenForSwarm } from './spread.ts'
import type { Field } from './values.ts'

const conditions = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
} as const

/** Docker Compose takes the words of `restart` and of Swarm's `restart_policy.condition` in both keys. */
const restartPolicies = {
  no: 'no',
  none: 'no',
  'on-failure': 'on-failure',
  always: 'always',
  any: 'always',
  'unless-stopped': 'always',
} as const
const restartWords = Object.keys(restartPolicies) as (keyof typeof restartPolicies)[]

const defaultMonitorMs = 5000
const labelPattern = /^(?:node|engine)\.labels\.(.+)$/i

export function readDeploy(context: ServiceContext): void {
  const { service, plan } = context
  const deploy = service.get('deploy')
  const mode = deploy
    .get('mode')
    .nonEmpty.choice(['replicated', 'global', 'replicated-job', 'global-job'])
  const replicas = deploy.get('replicas').count() ?? service.get('scale').count() ?? 1
  service.get('scale')
  plan.replicas = mode?.startsWith('global') === true ? 'global' : replicas
  for (const [key, entry] of deploy.get('labels').entries())
    addFlag(context, entry, 'label', `${serviceLabelPrefix}${key}=${entry.text() ?? ''}`)
  readResources(context, deploy.get('resources'))
  readPlacement(context, deploy.get('placement'))
  readRestart(context, deploy.get('restart_policy'))
  if (mode === 'replicated-job') plan.isReplicatedJob = true
  const isJob = mode?.endsWith('-job') === true
  if (isJob) plan.hasJobMode = true
  // Swarm never restarts a job's task after the task has succeeded.
  if (isJob && plan.restart.policy === 'always')
    plan.restart = { ...plan.restart, policy: 'on-failure' }
  if (deploy.get('endpoint_mode').nonEmpty.choice(['vip', 'dnsrr']) !== 'dnsrr')
    plan.hasVirtualAddress = true
  if (isJob) deploy.get('update_config').warnIfSet('all containers of a job are replaced at once')
  else readUpdate(context, deploy.get('update_config'))
  deploy
    .get('rollback_config')
    .warnIfSet('a rollback follows the update_config of the revision that it deploys')
  deploy.rejectOtherKeys()
  const graceMs = durationMs(service.get('stop_grace_period'))
  if (graceMs !== undefined) plan.stopTimeoutSeconds = Math.ceil(graceMs / 1000)
  readDependencies(context)
}

/** The defaults are those of Swarm. */
function readUpdate({ plan, isSpread }: ServiceContext, update: Field): void {
  if (isSpread) plan.update = { parallelism: 1, rollsBack: false, startsFirst: false }
  if (!update.isSet) return
  const parallelism = update.get('parallelism').count() ?? 1
  const times = readUpdateTimes(update)
  const order = update.get('order')
  const action = update.get('failure_action').nonEmpty
  const rollsBack = action.choice(['pause', 'rollback', 'continue']) === 'rollback'
  if (action.text() === 'continue') action.warnIfSet('an update pauses when a container fails')
  const wantsStartFirst = order.choice(['stop-first', 'start-first']) === 'start-first'
  const obstacle = wantsStartFirst ? startFirstObstacle(plan) : undefined
  if (obstacle !== undefined)
    order.warnIfSet(`two containers cannot ${obstacle}, so the old container stops first`)
  const startsFirst = wantsStartFirst && obstacle === undefined
  update.get('max_failure_ratio').warnIfSet('one failed container fails the update')
  const ignoresErrorRate = update.get('x-check-error-rate').boolean() === false
  update.rejectOtherKeys()
  plan.update = { parallelism, rollsBack, ignoresErrorRate, startsFirst, ...(times && { times }) }
}

function readUpdateTimes(update: Field) {
  const delayMs = durationMs(update.get('delay'))
  const givenMonitorMs = durationMs(update.get('monitor'))
  if (delayMs === undefined && givenMonitorMs === undefined) return undefined
  const monitorMs = givenMonitorMs ?? defaultMonitorMs
  return { delayMs: Math.max(delayMs ?? 0, monitorMs), monitorMs }
}

function startFirstObstacle({ flags, ports }: ServicePlan): string | undefined {
  const network = flags
    .filter(({ name }) => name === 'network')
    .map(({ value }) => value)
    .join()
  if (hasFixedPort(ports)) return 'publish the same port of a machine'
  if (/,ip6?=/.test(network)) return 'have the same address'
  return /^(?:host$|container:)/.test(network) ? 'listen on the same port' : undefined
}

function readResources(context: ServiceContext, resources: Field): void {
  const limits = resources.get('limits')
  const reservations = resources.get('reservations')
  addValues(context, limits.get('cpus'), 'cpus')
  addValues(context, limits.get('memory'), 'memory')
  addValues(context, limits.get('pids'), 'pids-limit')
  addValues(context, reservations.get('memory'), 'memory-reservation')
  // Reserve 0 CPUs if there is only a limit, as Compose does. Many files set each service's limit to all processors,
  // and such services could not share a machine otherwise.
  const hasLimit = context.plan.flags.some(({ name }) => name === 'cpus' || name === 'cpu-quota')
  const cpus = reservations.get('cpus').text() || (hasLimit ? '0' : undefined)
  if (cpus === undefined || parseNanoCpus(cpus) !== undefined) context.plan.reservedCpus = cpus
  else reservations.get('cpus').error(`expected a number of processors, such as 0.5, not "${cpus}"`)
  for (const device of reservations.get('devices').items()) addGpus(context, device)
  reservations
    .get('generic_resources')
    .rejectIfSet('label the machines that have them, and name the label in placement.constraints')
  for (const each of [resources, limits, reservations]) each.rejectOtherKeys()
}

function readPlacement(context: ServiceContext, placement: Field): void {
  const { plan, isSpread } = context
  for (const constraint of placement.get('constraints').items()) readConstraint(context, constraint)
  const preferences = placement.get('preferences')
  const limit = placement.get('max_replicas_per_node')
  const perMachine = limit.count() || Infinity
  if (!isSpread) preferences.warnIfSet('the project runs on one machine')
  else for (const preference of preferences.items()) readPreference(context, preference)
  if (plan.replicas === 'global') limit.warnIfSet('a global service runs once on each machine')
  else if (isSpread && perMachine < Infinity) plan.replicasPerMachineMax = perMachine
  else if (plan.replicas > perMachine)
    limit.error(
      `${plan.replicas} replicas need several machines, but the project runs on one. Use --spread`,
    )
  placement.rejectOtherKeys()
}

function readPreference({ plan }: ServiceContext, preference: Field): void {
  const field = preference.get('spread')
  const label = /^(?:node|engine)\.labels\.([\w./-]+)$/i.exec(field.text() ?? '')?.[1]
  if (label === undefined)
    field.warnIfSet('only node.labels.NAME is supported. Replicas are spread over machines anyway')
  else if (plan.replicas === 'global') field.warnIfSet('a global service runs on each machine')
  else plan.spreadLabels.push(label)
  preference.rejectOtherKeys()
}

/** As in Swarm, only the name of a label is case-sensitive. `machineResolver` finds the spelling of a value. */
function readConstraint(context: ServiceContext, field: Field): void {
  const { plan } = context
  const [, written = '', operator, value = ''] =
    /^\s*([^\s=!]+)\s*(==|!=)\s*(.*?)\s*$/.exec(field.text() ?? '') ?? []
  const key = written.toLowerCase()
  const label = labelPattern.exec(written)?.[1]
  const replace = (earlier = value): string => {
    if (!isSameValue(value, earlier))
      field.warn(`${value} replaces ${earlier} of an earlier constraint. Swarm would require both`)
    return value
  }
  if (operator === undefined) field.error('expected a constraint such as node.labels.disk == ssd')
  else if (value === '') field.error(`the value after ${operator} is missing. Is a variable empty?`)
  else if (key === 'node.role')
    field.warnIfSet('the cluster chooses its voters itself, and all machines run units')
  else if (key === 'node.platform.os' && isSameValue(value, 'linux') === (operator === '==')) return
  else if (key === 'node.platform.arch') readArchitecture(context, field, value, operator === '==')
  else if (key === 'node.hostname' || key === 'node.id') {
    if (operator === '!=') plan.excluded.machines.push(value)
    else plan.machine = replace(plan.machine)
  } else if (/["\\=]/.test(`${key}${value}`))
    field.error('write the label and its value without quotes, backslashes and "="')
  else if (label !== undefined && operator === '!=') plan.excluded.labels.push([label, value])
  else if (label !== undefined) plan.labels.set(label, replace(plan.labels.get(label)))
  else
    field.error(
      `${written} is not supported: use node.labels.NAME, and set it with "jangada machine label"`,
    )
}

/** Swarm knows only the names of `uname -m`, such as `x86_64`. Jangada also takes those of images. */
function readArchitecture(
  context: ServiceContext,
  field: Field,
  value: string,
  isEqual: boolean,
): void {
  const named = parseArchitecture(value.toLowerCase())
  const [allowed, other] = architectures.filter((each) => (each === named) === isEqual)
  if (allowed === undefined) field.error(`no machine is ${value}: expected x86_64 or aarch64`)
  else if (other === undefined) requireArchitecture(context, field, allowed)
}

function requireArchitecture(context: ServiceContext, field: Field, wanted: Architecture): void {
  const { architecture = wanted } = context.plan
  if (architecture !== wanted)
    field.error(`the service cannot require both ${architecture} and ${wanted}`)
  context.plan.architecture = wanted
  addFlag(context, field, 'platform', `linux/${wanted}`)
}

/**
 * Refuses a constraint with `!=` if the service itself, or another service on its machine, has the opposite
 * constraint.
 */
export function checkExclusions(
  services: readonly ServicePlan[],
  fieldOf: (service: ServicePlan) => Field,
  advise: ConflictAdvice,
): void {
  const grouped = services.filter(({ group, replicas }) => group !== undefined && replicas !== 0)
  for (const service of services) {
    const { labels, machines } = service.excluded
    const together = grouped.filter(({ group }) => group === service.group)
    for (const other of together.includes(service) ? together : [service]) {
      const label = labels.find(([key, value]) => isSameValue(value, other.labels.get(key)))
      const machine = machines.find((each) => isSameValue(each, other.machine))
      if (label === undefined && machine === undefined) continue
      const what = label === undefined ? `the machine ${machine}` : `the label ${label.join('=')}`
      const reason =
        other === service ? 'it also' : `it runs on the same machine as ${other.name}, which`
      const advice = advise(service.name, other.name)
      fieldOf(service).error(`the service excludes ${what}, but ${reason} requires it${advice}`)
    }
  }
}

/**
 * Without `restart` and `restart_policy`, an exited container is not restarted, as in Compose. (Swarm would restart
 * it.)
 */
function readRestart({ service, plan }: ServiceContext, policy: Field): void {
  const restart = service.get('restart')
  const [, written, attempts] =
    /^([a-z-]+)(?::(\d+))?$/.exec(restart.asksForSomething ? (restart.text() ?? '') : 'no') ?? []
  const name = restartWords.find((each) => each === written)
  if (name === undefined) restart.error('expected no, always, unless-stopped or on-failure')
  const condition = policy.isSet
    ? (policy.get('condition').nonEmpty.choice(restartWords) ?? 'any')
    : name
  const attemptsMax = policy.get('max_attempts').count() ?? Number(attempts ?? 0)
  const delayMs = durationMs(policy.get('delay'))
  policy
    .get('window')
    .warnIfSet('a container that runs for at least one minute counts as successful')
  policy.rejectOtherKeys()
  plan.restart = {
    policy: restartPolicies[condition ?? 'no'],
    ...(delayMs !== undefined && { delayMs }),
    ...(attemptsMax > 0 && { attemptsMax }),
  }
}

/** Warns once if a file written for Swarm relies on Swarm's default policy, which restarts every exited container. */
export function checkDefaultRestart(root: Field, services: readonly ServicePlan[]): void {
  if (!isWrittenForSwarm(root)) return
  const fieldOf = (name: string): Field => root.get('services').get(name)
  const names = services.flatMap(({ name, replicas, schedule }) => {
    const deploy = fieldOf(name).get('deploy')
    const hasPolicy = fieldOf(name).get('restart').isSet || deploy.get('restart_policy').isSet
    const isJob = deploy.get('mode').text()?.endsWith('-job') === true
    return hasPolicy || isJob || schedule || replicas === 0 ? [] : name
  })
  if (names[0] === undefined) return
  fieldOf(names[0]).warn(
    `Swarm would restart ${listNames(names)} after an exit, but Jangada does not without a restart policy. Add "restart: always", or "restart: no" to a service that runs once`,
  )
}

function readDependencies(context: ServiceContext): void {
  const { service, plan } = context
  for (const [name, field] of service.get('depends_on').entries()) {
    const written = field
      .get('condition')
      .choice(Object.keys(conditions) as (keyof typeof conditions)[])
    if (field.get('restart').boolean() === true) {
      field.get('restart').warnIfSet(`the service keeps running when ${name} is updated`)
    }
    if (
      field.get('required').boolean() === false &&
      (written ?? 'service_started') !== 'service_started'
    )
      field.warn(`if ${name} is part of the project, the service waits for it even when it fails`)
    field.rejectOtherKeys()
    plan.dependencies.push({ service: name, kind: conditions[written ?? 'service_started'] })
  }
  for (const link of service.get('links').texts()) {
    plan.dependencies.push({ service: link.replace(/:.*$/, ''), kind: 'started' })
  }
  for (const [name] of volumesFromServices(service)) {
    if (!plan.dependencies.some((each) => each.service === name))
      plan.dependencies.push({ service: name, kind: 'started' })
  }
}

/** `pull_policy` and `platform`. */
export function readPullPolicy(context: ServiceContext): void {
  const policy = context.service.get('pull_policy')
  const text = policy.text() ?? 'missing'
  const isBuilt = typeof context.plan.image !== 'string'
  if ((text === 'always' || text === 'never') && !isBuilt) addFlag(context, policy, 'pull', text)
  else if (!/^(?:always|never|missing|if_not_present|build)$/.test(text)) {
    policy.warnIfSet('an image is pulled if missing, or at each "up" if the policy is "always"')
  }
  const platform = context.service.get('platform')
  const architecture = parsePlatform(platform.text() ?? '')
  if (architecture !== undefined) requireArchitecture(context, platform, architecture)
  else platform.warnIfSet('a container runs on the platform of its machine, amd64 or arm64')
}
