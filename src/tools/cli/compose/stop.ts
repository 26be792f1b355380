/** The commands that stop the containers of a project, or start them again: `down`, `stop`, `start` and `restart`. */
import { isOnLostMachine } from '../../../base/units/run.ts'
import { isScheduledJobName } from '../../../base/units/schedules.ts'
import type { DeploymentResponse } from '../../../node/api/projects/response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { flagWithoutEffect } from './flags.ts'
import { projectNameOf, servicesPositional, withProjectOptions } from './project.ts'
import { timeoutOption } from './stop-timeout.ts'
import { finishDeployment, type WaitArguments, waitOptions, waitUntilStopped } from './wait.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'

/** `timeout` is in seconds. */
export type StopArguments = WaitArguments & { readonly timeout: number | undefined }

const graceOf = ({ timeout }: StopArguments) =>
  timeout === undefined ? {} : { stopGraceMs: timeout * 1000 }
const namesOf = ({ services }: DeploymentResponse): string[] => services.map(({ name }) => name)

const unitsOnLostMachines = async (node: NodeClient): Promise<string[]> =>
  (await node.listUnits()).units.flatMap((row) => (isOnLostMachine(row) ? row.name : []))

/** Reports those `lost` units that belong to the `services`. Nothing can confirm that they stop. */
function reportLost(
  { environment }: StopArguments,
  project: string,
  services: readonly string[],
  lost: readonly string[],
): void {
  for (const name of new Set(lost))
    if (services.some((each) => name.replace(/(@.*)?\.service$/, '') === `${project}-${each}`))
      environment.stderr(`${containerNameOf(name)}: stops when its machine is back\n`)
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
        'run "down" without --volumes; then see: jangada volume forget --help',
      )
    }
    const node = openNode(args)
    const project = await projectNameOf(args)
    // A unit on a machine that is already lost leaves the list as soon as it is deleted.
    const lost = await unitsOnLostMachines(node)
    const { unitFiles } = await node.listUnitFiles()
    const removeOrphans = args['remove-orphans'] === true
    const response = await node.deleteProject(project, { ...graceOf(args), removeOrphans })
    reportOthers(args, project, unitFiles, removeOrphans)
    if (args.wait && !(await waitUntilStopped(args, node, project, namesOf(response)))) return
    if (args.wait) lost.push(...(await unitsOnLostMachines(node)))
    reportLost(args, project, namesOf(response), lost)
    if (args.json) printJson(args.environment, response)
    else
      args.environment.stderr(
        `The project ${project} is removed. Its volumes stay: jangada volumes\n`,
      )
  },
})

/**
 * `compose run` leaves its container behind if the client is killed. But a one-off container may also be running
 * another user's command, so only `--remove-orphans` removes it.
 */
function reportOthers(
  { environment }: StopArguments,
  project: string,
  unitFiles: Awaited<ReturnType<NodeClient['listUnitFiles']>>['unitFiles'],
  removeOrphans: boolean,
): void {
  const own = unitFiles.filter((file) => file.project === project)
  for (const { name } of own.filter(({ isOneOff }) => isOneOff)) {
    const text = removeOrphans
      ? 'removed'
      : 'this container of "compose run" stays. To remove it: --remove-orphans'
    environment.stderr(`${containerNameOf(name)}: ${text}\n`)
  }
  for (const job of new Set(own.flatMap((file) => file.job ?? []))) {
    // The jobs of schedules are removed with the project.
    if (isScheduledJobName(job)) continue
    environment.stderr(`the job ${job} keeps running. To stop it: jangada job stop ${job}\n`)
  }
}

export async function stopServices(
  args: StopArguments & { services: string[] },
  node: NodeClient,
  project: string,
): Promise<DeploymentResponse> {
  const response = await node.stopProject(project, { services: args.services, ...graceOf(args) })
  if (args.wait && (await waitUntilStopped(args, node, project, namesOf(response))))
    reportLost(args, project, namesOf(response), await unitsOnLostMachines(node))
  return response
}

const withServices = (yargs: Parameters<typeof withProjectOptions>[0]) =>
  withProjectOptions(yargs).positional('services', servicesPositional).options(waitOptions)

export const stop = defineCommand({
  command: 'stop [services..]',
  describe: 'Stop services until "start" or "up"',
  builder: (yargs) => withServices(yargs).options(timeoutOption),
  handler: async (args) => {
    const response = await stopServices(args, openNode(args), await projectNameOf(args))
    if (args.json) printJson(args.environment, response)
  },
})

export const start = defineCommand({
  command: 'start [services..]',
  describe: 'Start services that were stopped or have failed',
  builder: withServices,
  handler: async (args) => {
    const node = openNode(args)
    const project = await projectNameOf(args)
    const response = await node.startProject(project, { services: args.services })
    await finishDeployment(args, node, { project, response, start: namesOf(response) })
  },
})

export const restart = defineCommand({
  command: 'restart [services..]',
  describe: 'Give services new containers',
  builder: (yargs) =>
    withServices(yargs)
      .options({ ...timeoutOption, deps: flagWithoutEffect })
      .epilogue(
        'The containers of a service take turns as in an update, if it has update_config or is spread.',
      ),
  handler: async (args) => {
    const node = openNode(args)
    const project = await projectNameOf(args)
    const response = await node.restartProject(project, {
      services: args.services,
      ...graceOf(args),
    })
    await finishDeployment(args, node, { project, response, start: namesOf(response) })
  },
})
