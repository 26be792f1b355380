/** The commands that stop the containers of a project, or start them again: `down`, `stop`, `start` and `restart`. */
import { isJangadaError } from '../../../base/errors.ts'
import { jobNameOf } from '../../../base/units/jobs.ts'
import { filesOfService, unitsOfService } from '../../../base/units/projects.ts'
import { stopOrder } from '../../../core/compose/stop-order.ts'
import { jobDescription, oneOffDescription } from '../../../core/compose/unit-file.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import type { ServiceRecord } from '../../../node/api/projects/response-schemas.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { pollMs } from '../unit-changes/options.ts'
import { startWithRetries } from '../unit-changes/restart-units.ts'
import { flagWithoutEffect } from './flags.ts'
import {
  chooseServices,
  deploy,
  ignoreUnknownUnit,
  projectNameOf,
  readRevision,
  servicesPositional,
  withProjectOptions,
} from './project.ts'
import { containerName } from './ps.ts'
import { timeoutOption } from './stop-timeout.ts'
import { finishDeployment, type Rollout, type WaitArguments, waitOptions } from './wait.ts'

/** The list of units may be stale. After this time, the list is assumed to include this command's own changes. */
const listLagMsMax = 5000

/** `timeout` is in seconds. */
export type StopArguments = WaitArguments & { readonly timeout: number | undefined }

async function requestStops(
  { timeout }: StopArguments,
  node: NodeClient,
  units: readonly string[],
): Promise<void> {
  const grace = timeout === undefined ? {} : { stopGraceMs: timeout * 1000 }
  for (const unit of units) {
    // Use `loaded`, not `inactive`: the units stay placed, and start again on the same machines.
    await node.setUnitState(unit, { desired: 'loaded', ...grace }).catch(ignoreUnknownUnit)
  }
}

/**
 * Waits until no reachable machine has a container of these units. If another command starts a unit again, the wait
 * skips that unit and the result is `cancelled`, as after Ctrl-C. At the end, even after an error, this function prints
 * the units that have not stopped.
 */
async function waitUntilStopped(
  args: StopArguments,
  node: NodeClient,
  project: string,
  units: readonly string[],
): Promise<'stopped' | 'timeout' | 'cancelled'> {
  const { environment, json } = args
  let isStartedAgain = false
  const remaining = new Set(units)
  const startMs = environment.monotonicMs()
  const endMs = startMs + ((args.timeout ?? 0) + args['wait-timeout']) * 1000
  try {
    for (;;) {
      const { units: rows } = await node.listUnits()
      const isListCurrent = environment.monotonicMs() - startMs > listLagMsMax
      for (const unit of remaining) {
        const name = containerName(project, unit)
        const rowsOfUnit = rows.filter((row) => row.name === unit)
        if (isListCurrent && rowsOfUnit.some(({ desired }) => desired === 'launched')) {
          remaining.delete(unit)
          environment.stderr(`${name}: another command has started it again\n`)
          args.setExitCode(1)
          isStartedAgain = true
          continue
        }
        if (rowsOfUnit.some(hasReachableContainer)) continue
        remaining.delete(unit)
        if (rowsOfUnit.some(({ sub }) => sub === 'lost'))
          environment.stderr(`${name}: stops when its machine is back\n`)
        else if (!json) environment.stderr(`${name}: stopped\n`)
      }
      if (remaining.size === 0) return isStartedAgain ? 'cancelled' : 'stopped'
      if (environment.signal.aborted || environment.monotonicMs() >= endMs) break
      await environment.sleep(pollMs)
    }
  } catch (error) {
    // Ctrl-C also aborts the requests.
    if (!environment.signal.aborted || !isJangadaError(error, 'JGD_UNREACHABLE')) throw error
  } finally {
    if (remaining.size > 0)
      environment.stderr(`these have not stopped yet: ${[...remaining].join(', ')}\n`)
  }
  args.setExitCode(1)
  return isStartedAgain || environment.signal.aborted ? 'cancelled' : 'timeout'
}

const hasReachableContainer = ({ sub, active, containerId }: UnitRow): boolean =>
  sub !== 'lost' && (active !== 'inactive' || containerId !== undefined)

function reportNotStopped(
  { environment }: WaitArguments,
  services: readonly ServiceRecord[],
): void {
  if (services.length === 0) return
  const names = services.map(({ name }) => name)
  environment.stderr(`these services were not stopped: ${names.join(', ')}\n`)
}

export const down = defineCommand({
  command: 'down [services..]',
  describe: 'Stop and remove the containers, networks and secrets of a project',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .positional('services', { ...servicesPositional, describe: 'Not supported; use "stop"' })
      .options({
        'remove-orphans': {
          type: 'boolean',
          describe: 'Also remove the containers of "compose run"',
        },
        volumes: { alias: 'v', type: 'boolean', hidden: true },
        ...timeoutOption,
        ...waitOptions,
      })
      .epilogue('Volumes stay on their machine. The next "up" places the project there again.'),
  handler: async (args) => {
    if (args.services.length > 0) {
      throw usageError(
        '"compose down" does not take services: it removes the whole project',
        `jangada compose stop ${args.services.join(' ')}; to remove a service, delete it from the file and run "up --remove-orphans"`,
      )
    }
    if (args.volumes) {
      throw usageError(
        'the cluster never deletes data',
        'run "down" without --volumes; then see: jangada volumes forget --help',
      )
    }
    // The machines must see the timeout before the units are destroyed.
    if (args.timeout !== undefined && !args.wait)
      throw usageError('--timeout and --no-wait exclude each other in "compose down"')
    const [node, project] = [openNode(args), await projectNameOf(args)]
    const hasRemovedOneOffs = await removeOrReportOneOffs(args, node, project)
    const dependents = args.wait ? await stopDependents(args, node, project) : undefined
    if (dependents?.isCancelled === true) {
      args.environment.stderr(`The project ${project} is not removed. Run "down" again\n`)
      return
    }
    const response = await node.deleteProject(project).catch((error: unknown) => {
      // `compose run` works without a deployed project, so "not found" is fine if one-off containers were removed.
      if (hasRemovedOneOffs && isJangadaError(error, 'JGD_NOT_FOUND')) return { units: [] }
      if (!isJangadaError(error, 'JGD_NOT_FOUND'))
        reportNotStopped(args, dependents?.untouched ?? [])
      throw error
    })
    const others = response.units.flatMap(({ name }) =>
      dependents?.units.includes(name) ? [] : name,
    )
    if (args.wait) await waitUntilStopped(args, node, project, others)
    if (args.json) printJson(args.environment, response)
    else
      args.environment.stderr(
        `The project ${project} is removed. Its volumes stay: jangada volumes\n`,
      )
  },
})

/**
 * `compose run` leaves its container behind if the client is killed. But a one-off container may also be running
 * another user's command, so only `--remove-orphans` removes it. Resolves with true if any container was removed.
 */
async function removeOrReportOneOffs(
  args: StopArguments & { readonly 'remove-orphans': boolean | undefined },
  node: NodeClient,
  project: string,
): Promise<boolean> {
  const { environment, 'remove-orphans': removeOrphans } = args
  const { unitFiles } = await node.listUnitFiles()
  const oneOffs = unitFiles.filter(({ description }) => description === oneOffDescription(project))
  if (removeOrphans && args.timeout !== undefined) {
    const units = oneOffs.map(({ name }) => name)
    await requestStops(args, node, units)
    await waitUntilStopped(args, node, project, units)
  }
  for (const { name } of oneOffs) {
    if (removeOrphans) await node.destroyUnit(name).catch(ignoreUnknownUnit)
    const text = removeOrphans
      ? 'removed'
      : 'this container of "compose run" stays. To remove it: --remove-orphans'
    environment.stderr(`${containerName(project, name)}: ${text}\n`)
  }
  const instances = unitFiles.filter(({ description }) => description === jobDescription(project))
  for (const job of new Set(instances.map(({ name }) => jobNameOf(name)))) {
    environment.stderr(`the job ${job} keeps running. To stop it: jangada job stop ${job}\n`)
  }
  return removeOrphans === true && oneOffs.length > 0
}

interface StopPlan {
  /** The services to stop, in the stages of `stopOrder`. */
  readonly stages: readonly (readonly ServiceRecord[])[]
  /** The services that the caller stops afterwards. */
  readonly later?: readonly ServiceRecord[]
  /** Called when the stage begins, because the units may have changed during the earlier stages. */
  readonly unitsOf: (stage: readonly ServiceRecord[]) => Promise<readonly string[]>
}

interface StopResult {
  /** The units whose stop was requested. */
  readonly units: readonly string[]
  /** The services whose stop was not requested. */
  readonly untouched: readonly ServiceRecord[]
  readonly isCancelled: boolean
}

/**
 * Stops one stage after another. After a timeout, the later stages are still stopped. After Ctrl-C or an error, the
 * later stages keep running, because a container that is still stopping may need them.
 */
async function stopInStages(
  args: StopArguments,
  node: NodeClient,
  project: string,
  { stages, later = [], unitsOf }: StopPlan,
): Promise<StopResult> {
  const requested: string[] = []
  let untouched = [...stages.flat(), ...later]
  let isComplete = false
  try {
    for (const stage of stages) {
      const units = await unitsOf(await pauseAutoscalers(node, project, stage))
      await requestStops(args, node, units)
      requested.push(...units)
      untouched = untouched.slice(stage.length)
      if (args.wait && (await waitUntilStopped(args, node, project, units)) === 'cancelled')
        return { units: requested, untouched, isCancelled: true }
    }
    isComplete = true
    return { units: requested, untouched, isCancelled: false }
  } finally {
    if (!isComplete) reportNotStopped(args, untouched)
  }
}

/** Pauses the services' autoscalers, so that the replica counts stay fixed. Resolves with the current records. */
async function pauseAutoscalers(
  node: NodeClient,
  project: string,
  services: readonly ServiceRecord[],
): Promise<readonly ServiceRecord[]> {
  const names = services.map(({ name }) => name)
  let revision = await readRevision(node, project)
  if (names.some((name) => revision.autoscaled?.includes(name))) {
    await node.pauseProjectAutoscalers(project, { services: names })
    // An autoscaler may have added units just before its pause.
    revision = await readRevision(node, project)
  }
  return revision.services.filter(({ name }) => names.includes(name))
}

/**
 * The first step of `down`: stops all stages but the last. Removing the project then stops the last stage. With
 * `--timeout`, this step stops the last stage too, because a destroyed unit has no record that could hold the timeout.
 */
async function stopDependents(
  args: StopArguments,
  node: NodeClient,
  project: string,
): Promise<StopResult> {
  const { services } = await readRevision(node, project).catch((error: unknown) => {
    // A failed first deployment leaves secrets without a revision, and `down` must remove them.
    if (isJangadaError(error, 'JGD_NOT_FOUND')) return { services: [] }
    throw error
  })
  const stages = stopOrder(project, services)
  const hashOf = (file: string): string => unitHash(parseOptions(file).options)
  const fileHashes = new Map<string, string>()
  // A unit whose file was replaced by hand no longer belongs to the project, and keeps running.
  const unitsOf: StopPlan['unitsOf'] = async (stage) => {
    const { unitFiles } = await node.listUnitFiles()
    const files = stage.flatMap((service) => [...filesOfService(project, service)])
    const own: string[] = []
    for (const [unit, file] of files) {
      const hash = unitFiles.find(({ name }) => name === unit)?.hash
      if (hash === undefined) continue
      // A changed secret changes the hash of a unit, but not its file.
      if (hash !== hashOf(file) && !fileHashes.has(hash))
        fileHashes.set(hash, hashOf((await node.getUnit(unit)).file))
      if ((fileHashes.get(hash) ?? hash) === hashOf(file)) own.push(unit)
    }
    return own
  }
  if (args.timeout !== undefined) return stopInStages(args, node, project, { stages, unitsOf })
  const plan = { stages: stages.slice(0, -1), later: stages.at(-1) ?? [], unitsOf }
  return stopInStages(args, node, project, plan)
}

export async function stopServices(
  args: StopArguments & { services: string[] },
  node: NodeClient,
  project: string,
): Promise<readonly string[]> {
  const revision = await readRevision(node, project)
  const chosen = chooseServices(revision, args.services)
  // Order all services, because a chosen service may depend on another indirectly, through an unchosen service.
  const stages = stopOrder(project, revision.services)
    .map((stage) => stage.filter((service) => chosen.includes(service)))
    .filter((stage) => stage.length > 0)
  const unitsOf: StopPlan['unitsOf'] = (stage) =>
    Promise.resolve(stage.flatMap((service) => unitsOfService(project, service)))
  return (await stopInStages(args, node, project, { stages, unitsOf })).units
}

async function startServices(
  args: WaitArguments & { services: string[] },
  project: string,
): Promise<Rollout> {
  // Ignore Ctrl-C for these requests, or an interrupted `restart` would leave the services stopped.
  const uninterrupted = openNode({
    ...args,
    environment: { ...args.environment, signal: new AbortController().signal },
  })
  const current = await readRevision(uninterrupted, project)
  const { services, number } = current
  const start = chooseServices(current, args.services).map(({ name }) => name)
  const response = await deploy(uninterrupted, project, { services, start, basedOn: number })
  return { project, response, services, start }
}

const withServices = (yargs: Parameters<typeof withProjectOptions>[0]) =>
  withProjectOptions(yargs).positional('services', servicesPositional).options(waitOptions)

export const stop = defineCommand({
  command: 'stop [services..]',
  describe: 'Stop services until "start" or "up"',
  builder: (yargs) => withServices(yargs).options(timeoutOption),
  handler: async (args) => {
    const project = await projectNameOf(args)
    const units = await stopServices(args, openNode(args), project)
    if (args.json) printJson(args.environment, { units })
  },
})

export const start = defineCommand({
  command: 'start [services..]',
  describe: 'Start services that were stopped or have failed',
  builder: withServices,
  handler: async (args) =>
    finishDeployment(args, openNode(args), await startServices(args, await projectNameOf(args))),
})

export const restart = defineCommand({
  command: 'restart [services..]',
  describe: 'Stop services and start them in new containers',
  builder: (yargs) => withServices(yargs).options({ ...timeoutOption, deps: flagWithoutEffect }),
  handler: async (args) => restartServices(args, await projectNameOf(args)),
})

async function restartServices(
  args: StopArguments & { services: string[] },
  project: string,
): Promise<void> {
  const node = openNode(args)
  // Check the project and the service names first, so that a mistake fails before anything is stopped.
  const { services, number } = await readRevision(node, project)
  chooseServices({ services }, args.services)
  // Check that the later start can succeed. This deployment stops nothing, but fails if a unit was replaced by hand
  // or a blob was lost.
  await deploy(node, project, { services, start: [], basedOn: number })
  let rollout: Rollout
  try {
    await stopServices({ ...args, wait: true }, node, project)
  } finally {
    const again = { what: `the project ${project}`, command: `jangada compose -p ${project} start` }
    rollout = await startWithRetries(args.environment, again, () => startServices(args, project))
  }
  await finishDeployment(args, node, rollout)
}
