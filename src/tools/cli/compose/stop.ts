/** The commands that stop the containers of a project, or start them again: `down`, `stop`, `start` and `restart`. */
import { isJangadaError } from '../../../base/errors.ts'
import { jobNameOf } from '../../../base/units/jobs.ts'
import { unitsOfService } from '../../../base/units/projects.ts'
import { jobDescription, oneOffDescription } from '../../../core/compose/unit-file.ts'
import { defineCommand, usageError } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { requestState } from '../unit-changes/change-units.ts'
import { pollMs } from '../unit-changes/options.ts'
import { startWithRetries } from '../unit-changes/restart-units.ts'
import {
  chooseServices,
  deploy,
  projectNameOf,
  readRevision,
  servicesPositional,
  withProjectOptions,
} from './project.ts'
import { containerName } from './ps.ts'
import { finishDeployment, type Rollout, type WaitArguments, waitOptions } from './wait.ts'

/** The list of units may be stale. After this time, the list is assumed to include this command's own changes. */
const listLagMsMax = 5000

/**
 * Waits until no reachable machine has a container of these units. Stops waiting for a unit that another command has
 * started again. Resolves with false after a timeout or Ctrl-C.
 */
async function waitUntilStopped(
  args: WaitArguments,
  node: NodeClient,
  project: string,
  units: readonly string[],
): Promise<boolean> {
  const { environment, json } = args
  const remaining = new Set(units)
  const startMs = environment.monotonicMs()
  const endMs = startMs + args['wait-timeout'] * 1000
  for (;;) {
    const { units: rows } = await node.listUnits()
    const isListCurrent = environment.monotonicMs() - startMs > listLagMsMax
    for (const unit of remaining) {
      const rowsOfUnit = rows.filter(({ name }) => name === unit)
      const hasContainer = rowsOfUnit.some(
        ({ sub, active, containerId }) =>
          sub !== 'lost' && (active !== 'inactive' || containerId !== undefined),
      )
      if (isListCurrent && rowsOfUnit.some(({ desired }) => desired === 'launched')) {
        remaining.delete(unit)
        environment.stderr(
          `${containerName(project, unit)}: another command has started it again\n`,
        )
        args.setExitCode(1)
        continue
      }
      if (hasContainer) continue
      remaining.delete(unit)
      const text = rowsOfUnit.some(({ sub }) => sub === 'lost')
        ? 'stops when its machine is back'
        : 'stopped'
      if (!json) environment.stderr(`${containerName(project, unit)}: ${text}\n`)
    }
    if (remaining.size === 0) return true
    if (environment.signal.aborted || environment.monotonicMs() >= endMs) break
    await environment.sleep(pollMs)
  }
  environment.stderr(`these have not stopped yet: ${[...remaining].join(', ')}\n`)
  args.setExitCode(1)
  return false
}

export const down = defineCommand({
  command: 'down',
  describe: 'Stop and remove the containers, networks and secrets of a project',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .options({
        'remove-orphans': {
          type: 'boolean',
          describe: 'Also remove the containers of "compose run"',
        },
        volumes: { alias: 'v', type: 'boolean', hidden: true },
        ...waitOptions,
      })
      .epilogue('Volumes stay on their machine. The next "up" places the project there again.'),
  handler: async (args) => {
    if (args.volumes) {
      throw usageError(
        'the cluster never deletes data',
        'run "down" without --volumes; then see: jangada volumes forget --help',
      )
    }
    const [node, project] = [openNode(args), await projectNameOf(args)]
    const hasRemovedOneOffs = await removeOrReportOneOffs(args, node, project)
    const response = await node.deleteProject(project).catch((error: unknown) => {
      // `compose run` works without a deployed project, so "not found" is fine if one-off containers were removed.
      if (hasRemovedOneOffs && isJangadaError(error, 'JGD_NOT_FOUND')) return { units: [] }
      throw error
    })
    if (args.wait)
      await waitUntilStopped(
        args,
        node,
        project,
        response.units.map(({ name }) => name),
      )
    if (args.json) printJson(args.environment, response)
    else
      args.environment.stderr(
        `The project ${project} is removed. Its volumes stay: jangada volumes\n`,
      )
  },
})

/**
 * `compose run` leaves its container behind if the client is killed. Another user's command may still run in such a
 * container, so it is removed only on request. Resolves with true if one was removed.
 */
async function removeOrReportOneOffs(
  {
    environment,
    'remove-orphans': removeOrphans,
  }: WaitArguments & { readonly 'remove-orphans': boolean | undefined },
  node: NodeClient,
  project: string,
): Promise<boolean> {
  const { unitFiles } = await node.listUnitFiles()
  const oneOffs = unitFiles.filter(({ description }) => description === oneOffDescription(project))
  for (const { name } of oneOffs) {
    if (removeOrphans) await node.destroyUnit(name)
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

async function stopServices(
  args: WaitArguments & { services: string[] },
  node: NodeClient,
  project: string,
): Promise<readonly string[]> {
  let revision = await readRevision(node, project)
  const names = chooseServices(revision, args.services).map(({ name }) => name)
  if (names.some((name) => revision.autoscaled?.includes(name))) {
    await node.pauseProjectAutoscalers(project, { services: names })
    // An autoscaler may have added units just before its pause.
    revision = await readRevision(node, project)
  }
  const services = chooseServices(revision, args.services)
  const units = services.flatMap((service) => unitsOfService(project, service))
  // Use `loaded`, not `inactive`: the units stay placed, and start again on the same machines.
  for (const unit of units) {
    await requestState(node, unit, 'loaded').catch((error: unknown) => {
      // A user may have destroyed the unit.
      if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN')) throw error
    })
  }
  if (args.wait) await waitUntilStopped(args, node, project, units)
  return units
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
  builder: withServices,
  handler: async (args) => {
    const units = await stopServices(args, openNode(args), await projectNameOf(args))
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
  builder: withServices,
  handler: async (args) => restartServices(args, await projectNameOf(args)),
})

async function restartServices(
  args: WaitArguments & { services: string[] },
  project: string,
): Promise<void> {
  const node = openNode(args)
  // Check the project and the service names first, so that a mistake fails before anything is stopped.
  const { services, number } = await readRevision(node, project)
  chooseServices({ services }, args.services)
  // This deployment stops nothing, but fails if the start would: after a unit was replaced by hand, or a blob was lost.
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
