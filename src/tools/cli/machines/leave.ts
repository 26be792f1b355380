import type { InferredOptionTypes } from 'yargs'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { confirmOffCommand, shellSafeMachineName } from '../../../base/machines/argument.ts'
import { isHostPathsVolume } from '../../../base/units/resources.ts'
import type { VolumeRow } from '../../../node/api/response-schemas.ts'
import type { LeaveResponse } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { chooseNode } from '../connection.ts'
import { countText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { duration } from '../options.ts'
import { printJson } from '../output.ts'
import { volumesText } from '../volumes/operation.ts'
import { requestDrain, waitForDrain } from './drain-machine.ts'
import { drainVolumeOptions } from './drain-volumes.ts'
import { machinePositional } from './machine-positional.ts'
import { printPrediction } from './what-if.ts'

const pollMs = 500
/**
 * A node returns these errors for some seconds after it was removed as a Raft member. Every node returns them during a
 * leader change.
 */
const temporaryCodes = new Set(['JGD_NO_QUORUM', 'JGD_SHUTTING_DOWN', 'JGD_OUTCOME_UNKNOWN'])
/** The number of requests in a row that may fail with one of `temporaryCodes`. */
const failuresMax = 10
/** The maximum number of volume names to print. `jangada volumes` lists all of them. */
const volumesMax = 10

const options = {
  deadline: duration('Time limit of the drain, such as 30s or 10m; then all units are stopped'),
  ...drainVolumeOptions,
  force: {
    type: 'boolean',
    describe: 'Stop the units without a drain, even if the machine is lost',
  },
  'confirm-off': {
    type: 'boolean',
    implies: 'force',
    describe: 'Confirm that the machine is off, so that its Fencing=stop units can start elsewhere',
  },
} as const

export const rm = defineCommand({
  command: 'rm <machine>',
  describe: 'Drain a machine and remove it from the cluster',
  builder: (yargs) =>
    yargs
      .positional('machine', machinePositional)
      .options(options)
      .example([
        ['$0 machine rm n2', ''],
        ['$0 machine rm n2 --force', 'n2 will not come back'],
      ])
      .epilogue(
        'The units and volumes of the machine move to other machines, another machine replaces it as voter, and the ' +
          'cluster no longer accepts its key. Before you use --force for a lost machine, make sure that it is off: its ' +
          'containers may still run. With an empty state directory, the machine can join again and gets its ' +
          'labels back.',
      ),
  handler: (args) => drainAndRemove(args, args.machine),
})

export const leave = defineCommand({
  command: 'leave',
  describe: 'Drain this machine and remove it from the cluster, as "rm" does',
  builder: (yargs) => yargs.options(options),
  handler: async (args) => drainAndRemove(args, await localMachineId(args, openNode(args))),
})

async function drainAndRemove(
  args: GlobalArguments & InferredOptionTypes<typeof options>,
  machine: string,
): Promise<void> {
  const { environment, deadline: deadlineMs, force = false, json, setExitCode } = args
  const node = openNode(args)
  if (deadlineMs !== undefined && force) {
    throw usageError('--force does not drain, so it excludes --deadline')
  }
  if (!force && (await needsDrain(node, machine))) {
    if (!(await waitForDrain(args, await requestDrain(args, machine, { leaves: true })))) {
      setExitCode(1)
      return
    }
  }
  if (force) await printPrediction(args, { machine: [machine] })
  // Read the volumes before the machine leaves, because its node may be the one that answers these requests.
  const { volumes } = await node.listVolumes()
  environment.stderr(abandonedLines(volumes, machine))
  const response = await removeMachine(args, node, machine, {
    force,
    ...(args['confirm-off'] === true && { isOff: true }),
  })
  if (json) printJson(environment, response)
  else if (response.isDone) {
    environment.printLines([
      `${response.name} has left the cluster`,
      ...volumesLines(volumes, response),
      ...unreportedStopsLines(response),
      `next, on ${response.name}: systemctl disable --now jangada`,
    ])
  }
  if (!response.isDone) setExitCode(1)
}

/** Warns of the volumes that no other machine has. */
function abandonedLines(volumes: readonly VolumeRow[], machine: string): string[] {
  const names = volumes
    .filter((each) => each.machine === machine || each.machineName === machine)
    .filter(({ name, copies }) => !isHostPathsVolume(name) && !copies?.standbys.length)
    .map(({ name }) => name)
  if (names.length === 0) return []
  return [
    `warning: only ${machine} has ${volumesText(names)}. Without it, new backups lack that data`,
  ]
}

/** Lists the volumes on the machine that has left. Units that use these volumes cannot run anywhere else. */
function volumesLines(volumes: readonly VolumeRow[], { id, name }: LeaveResponse): string[] {
  const left = volumes.filter(({ machine }) => machine === id)
  const names = left.map((volume) => volume.name)
  if (names.length === 0) return []
  const listed = names.slice(0, volumesMax).join(', ')
  const more = names.length > volumesMax ? ` and ${names.length - volumesMax} more` : ''
  return [
    `units wait for volumes that are on ${name}: ${listed}${more}`,
    ...(left.some(({ copies }) => copies?.standbys.length)
      ? ['next, to continue with a copy: jangada volume failover VOLUME']
      : []),
    'next, to continue with a backup: jangada backup restore --volume VOLUME',
    'next, to start such a unit elsewhere with an empty volume: jangada volume forget VOLUME',
  ]
}

function unreportedStopsLines({ id, name, units }: LeaveResponse): string[] {
  if (units === 0) return []
  return [
    `${name} has not reported the stop of ${countText(units, 'unit')} with Fencing=stop`,
    `next, when ${name} is off, to start such units elsewhere: ${confirmOffCommand(id)}`,
  ]
}

/**
 * False for a key whose machine has not registered. Refuses a lost machine, because a drain could never confirm that it is
 * empty.
 */
async function needsDrain(node: NodeClient, machine: string): Promise<boolean> {
  const { machines } = await node.listMachines()
  const found = machines.find(({ id, name }) => id === machine || name === machine)
  if (found === undefined) {
    if (machines.some(({ id }) => id.startsWith(machine))) return true
    const { unregistered } = await node.listPendingMachines()
    return !unregistered.some(({ id, name }) => id.startsWith(machine) || name === machine)
  }
  if (found.status !== 'lost') return true
  throw new JangadaError('JGD_CONFLICT', `${found.name} is lost, and its units may still run`, {
    hint: `make sure that it is off, then: jangada machine rm ${shellSafeMachineName(found)} --force`,
  })
}

/**
 * The id of the machine that the CLI connects to. Throws JGD_USAGE if a saved context is in use: the user might mean
 * the local machine, but the command would remove the machine at the context's endpoint. The same holds for an https
 * endpoint, because a voter answers in place of a worker.
 */
async function localMachineId(args: GlobalArguments, node: NodeClient): Promise<string> {
  const { context, endpoint } = await chooseNode(args)
  if (context !== undefined && endpoint !== undefined) {
    throw usageError(
      `the context ${context} is for another machine, so "leave" would not remove this one`,
      'jangada machine rm MACHINE; to remove this machine: jangada machine leave --context local',
    )
  }
  if (endpoint !== undefined && !endpoint.startsWith('unix://')) {
    throw usageError(
      `"leave" removes the machine on which it runs, and another one may answer at ${endpoint}`,
      'jangada machine rm MACHINE',
    )
  }
  return (await node.getNode()).machineId
}

/** Repeats the request until the machine has left, and prints the progress. */
async function removeMachine(
  { environment, json }: GlobalArguments,
  node: NodeClient,
  machine: string,
  request: { readonly force: boolean; readonly isOff?: boolean },
): Promise<LeaveResponse> {
  let response = await node.removeMachine(machine, request)
  let failures = 0
  for (let lastProgress = ''; !response.isDone;) {
    const progress = progressText(response)
    if (!json && progress !== lastProgress)
      environment.printLines(`${response.name}: ${progress}\n`)
    lastProgress = progress
    await environment.sleep(pollMs)
    if (environment.signal.aborted) {
      environment.stderr(interruptionLines(response))
      return response
    }
    try {
      response = await node.removeMachine(response.id, request)
      failures = 0
    } catch (error) {
      failures += 1
      if (!isJangadaError(error) || !temporaryCodes.has(error.code) || failures > failuresMax) {
        throw error
      }
    }
  }
  return response
}

const interruptionLines = (response: LeaveResponse): string[] =>
  response.status === 'left'
    ? [`interrupted; ${response.name} still leaves the cluster`, 'next: jangada machines']
    : [
        `interrupted; ${response.name} is drained, and stays in the cluster`,
        `next: jangada machine rm ${shellSafeMachineName(response)}`,
      ]

function progressText({ blobs, copies, units, isMember }: LeaveResponse): string {
  if (copies !== undefined)
    return `waiting until other machines have replaced its copies of ${countText(copies, 'volume')}; --force would not wait`
  if (blobs !== undefined) {
    return `waiting until another member has copied ${countText(blobs, 'file')} of jobs and projects; --force would not wait`
  }
  if (units > 0) return `${countText(units, 'unit')} to stop`
  return isMember ? 'another machine replaces it as voter' : 'its key is removed'
}
