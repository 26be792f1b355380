/** The names that completion offers: those of units, machines, projects, jobs, schedules, services and contexts. */
import { assertNever } from '../../../base/assert.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import { type ProjectArguments, serviceNamesOf } from '../compose/project.ts'
import { contextNames } from '../contexts/saved-contexts.ts'
import { openNode } from '../node-client.ts'
import type { ValueKind } from '../options.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import type { Position } from './position.ts'

/** Keep this short: the shell blocks keyboard input during completion. */
const timeoutMs = 2000

/**
 * Queries the cluster selected by the options already on the command line. Resolves with an empty list on error or
 * timeout. Prints nothing, because a message would land in the middle of the user's command line.
 */
export async function readNames(
  environment: CommandEnvironment,
  kind: ValueKind,
  values: Position['values'],
): Promise<readonly string[]> {
  const last = (name: string): string | undefined => values.get(name)?.at(-1)
  const args: ProjectArguments = {
    environment: {
      ...environment,
      signal: environment.timeout(timeoutMs),
      stderr: () => undefined,
    },
    setExitCode: () => undefined,
    shared: {},
    json: true,
    token: undefined,
    context: last('context'),
    endpoint: last('endpoint'),
    'token-file': last('token-file'),
    file: values.get('file')?.slice(),
    'env-file': values.get('env-file')?.slice(),
    'project-name': last('project-name'),
    'project-directory': last('project-directory'),
    profile: undefined,
  }
  return requestNames(args, kind).catch(() => [])
}

async function requestNames(args: ProjectArguments, kind: ValueKind): Promise<readonly string[]> {
  const node = openNode(args)
  switch (kind) {
    case 'units':
      return (await node.listUnitFiles()).unitFiles.map(nameOf)
    case 'machines':
      return (await node.listMachines()).machines.map(shellSafeMachineName)
    case 'pending-machines':
      return (await node.listPendingMachines()).machines.map(shellSafeMachineName)
    case 'projects':
      return (await node.listProjects()).projects.map(nameOf)
    case 'schedules':
      return (await node.listSchedules()).schedules.map(nameOf)
    case 'jobs':
      return (await node.listJobs()).jobs.map(nameOf)
    case 'services':
      return serviceNamesOf(args)
    case 'contexts':
      return contextNames(args.environment.configFiles)
    // The shell lists these itself.
    case 'files':
    case 'directories':
      return []
    default:
      return assertNever(kind)
  }
}

const nameOf = ({ name }: { readonly name: string }): string => name
