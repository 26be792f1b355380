/**
 * `compose run`. Its one-off container runs as a unit of the project, but is not part of any revision (deployed
 * version) of the project.
 */
import type { InferredOptionTypes } from 'yargs'
import { assertPresent } from '../../../base/assert.ts'
import {
  hasCompleted,
  hasFailed,
  hasFailedPull,
  isActive,
  isOnLostMachine,
  waitsForClient,
} from '../../../base/units/run.ts'
import { withExtraMounts } from '../../../core/compose/extra-mounts.ts'
import { oneOffName, oneOffOf, type OneOffOptions } from '../../../core/compose/one-off.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { splitWords } from '../../../core/compose/process.ts'
import type { Flag, ProjectPlan, ServicePlan } from '../../../core/compose/plan.ts'
import { serviceNamePattern } from '../../../core/compose/project.ts'
import { Report } from '../../../core/compose/values.ts'
import type { Lookup } from '../../../core/compose/variables.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, type GlobalArguments, usageError, wordsAfterDashes } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { text, repeatableText } from '../options.ts'
import { printJson } from '../output.ts'
import { pollMs } from '../unit-changes/options.ts'
import { runInContainer } from '../units/exec.ts'
import { terminalOptions } from './flags.ts'
import { pullOptions } from './image-options.ts'
import { type PrepareOptions, prepareServices } from './prepare.ts'
import {
  ignoreUnknownUnit,
  type ProjectArguments,
  requireValid,
  withProjectOptions,
  servicePositional,
} from './project.ts'
import { commandCodeOf, statusText } from './ps.ts'
import { planForCluster, uploadOptions } from './up.ts'
import { isStuck, serviceOf } from '../../../base/units/services.ts'
import { byName } from '../../../core/compose/deployment.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'
import { nameInProject } from '../../../base/units/projects.ts'

/** How long to retry an unreachable node. The container keeps running while that node restarts. */
const nodeRestartMsMax = 60_000
/** A start that takes longer than this prints what it waits for. */
const quietMs = 2000
/** Tools such as proxies read a container's project and service from these labels. */
const composeLabelPrefix = 'com.docker.compose.'

function entrypointWords(written: string): readonly string[] {
  const refuse = (reason: string): never => {
    throw usageError(`--entrypoint: ${reason}`)
  }
  return splitWords(written, { error: refuse, warn: refuse })
}

/** Takes the value for `-e NAME` from the shell or from `.env`. If neither sets NAME, the option has no effect. */
function withValue(variable: string, lookup: Lookup): readonly string[] {
  if (!/^[^=]+$/.test(variable)) return [variable]
  const value = lookup(variable)
  return value === undefined ? [] : [`${variable}=${value}`]
}

/** A one-off container publishes its ports only on its own machine, even in a spread project. */
const portFlagsOf = ({ flags, servicePorts }: ServicePlan): readonly Flag[] => [
  ...flags.filter(({ name }) => name === 'publish'),
  ...servicePorts.map((value) => ({ name: 'publish', value })),
]

export const depsOption = {
  deps: {
    type: 'boolean',
    default: true,
    describe: "Start the service's dependencies first; --no-deps skips them",
  },
} as const

const runOptions = {
  detach: {
    alias: 'd',
    type: 'boolean',
    describe: 'Start the command in the background, and print the name of its container',
  },
  name: text('Name the container PROJECT-NAME-1'),
  env: {
    alias: 'e',
    ...repeatableText('NAME=VALUE: set a variable; NAME alone: copy it from this shell'),
  },
  user: { alias: 'u', ...text('User of the container') },
  workdir: { alias: 'w', ...text('Working directory in the container') },
  v: repeatableText(
    '[SOURCE:]TARGET[:ro]: mount a volume or a path too; also --volume SOURCE:TARGET',
  ),
  rm: {
    type: 'boolean',
    describe:
      'With --detach: remove the container when it has exited. Otherwise it is always removed',
  },
  label: { alias: 'l', ...repeatableText('NAME=VALUE: set a label of the container') },
  'cap-add': repeatableText('Add a Linux capability'),
  'cap-drop': repeatableText('Drop a Linux capability'),
  'use-aliases': {
    type: 'boolean',
    describe: "Let the service's names resolve to the container too",
  },
  entrypoint: text("Run this in place of the service's entrypoint and command"),
  ...depsOption,
  publish: repeatableText("[HOST:]CONTAINER: publish a port on the container's machine; also -p"),
  'service-ports': {
    alias: 'P',
    type: 'boolean',
    describe: "Publish the service's ports on the container's machine",
  },
  ...terminalOptions,
  ...pullOptions,
  ...uploadOptions,
} as const

type RunArguments = ProjectArguments &
  InferredOptionTypes<typeof runOptions> & { readonly service: string }
type Planned = Awaited<ReturnType<typeof planForCluster>>

export const run = defineCommand({
  command: 'run <service>',
  describe: 'Run a command once, in a new container of a service',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    withProjectOptions(yargs)
      .usage('$0 compose run <service> [command..]\n\nRun a command once, in a new container')
      .positional('service', servicePositional)
      .options(runOptions)
      .example([
        ['$0 compose run web ./manage.py migrate', ''],
        ['$0 compose run --no-deps web sh', 'A shell'],
        ['$0 compose run -T db psql -h db < dump.sql', ''],
      ]),
  handler: async (args) => {
    const { environment, deps, detach = false } = args
    // Jangada's own `--volume` takes only a path. A value with a colon is meant as Docker's `-v SOURCE:TARGET`.
    const { mounts = [], paths } = Object.groupBy(args.volume ?? [], (each) =>
      each.includes(':') ? 'mounts' : 'paths',
    )
    const planned = await planForCluster({ ...args, volume: paths }, [args.service])
    const { plan, prepare } = planned
    const hasTerminal =
      environment.terminal.isInputTty &&
      environment.isOutputTty &&
      !args.json &&
      !detach &&
      !args.T &&
      args.tty !== false
    const service = serviceWithMounts(args, planned, [...(args.v ?? []), ...mounts])
    const oneOff = planOneOff(args, planned, service, {
      command: wordsAfterDashes(args),
      hasTerminal,
    })
    const unit = `${plan.name}-${oneOff.name}@1.service`
    if (args.name !== undefined) await requireFreeName(args.name, unit, planned)
    if (deps) await startDependencies(plan, args.service, prepare)
    const [{ file } = { file: '' }] = await prepareServices(plan, prepare, [oneOff])
    environment.whenOutputCloses('interrupt')
    let code: number | undefined
    try {
      await prepare.node.submitUnit(unit, { file, desired: 'launched' })
      code = await runAttached(args, prepare.node, {
        project: plan.name,
        unit,
        hasTerminal,
        isDetached: detach,
      })
      args.setExitCode(code)
    } finally {
      if (!detach || code !== 0) await destroyOwnUnit(args, unit, file)
    }
    if (!detach || code !== 0) return
    if (args.json) return printJson(environment, { unit, code })
    environment.printLines([unit])
    environment.stderr(
      args.rm
        ? `The container and its output are removed when it ends. Until then: jangada logs -f ${unit}\n`
        : `next: jangada logs ${unit}; to remove it: jangada destroy ${unit}\n`,
    )
  },
})

/** Throws JGD_COMPOSE_INVALID. */
function serviceWithMounts(
  args: RunArguments,
  { plan, planOptions, loaded }: Planned,
  mounts: readonly string[],
): ServicePlan {
  const service = assertPresent(
    plan.services.find(({ name }) => name === args.service),
    'the chosen service',
  )
  if (mounts.length === 0) return service
  const report = new Report()
  const options = { ...planOptions, spread: plan.isSpread }
  const mounted = withExtraMounts(loaded, service, mounts, options, report)
  requireValid(args.environment, report)
  return mounted
}

function planOneOff(
  args: RunArguments,
  { plan, loaded }: Planned,
  service: ServicePlan,
  options: Pick<OneOffOptions, 'command' | 'hasTerminal'>,
): ServicePlan {
  const reserved = args.label?.find((label) => label.startsWith(composeLabelPrefix))
  if (reserved !== undefined) {
    throw usageError(
      `--label ${reserved}: labels that start with ${composeLabelPrefix} are reserved`,
      'choose another name',
    )
  }
  const uniqueName = oneOffName(service.name, args.environment.wallMs())
  const settings = {
    ...args,
    env: args.env?.flatMap((each) => withValue(each, loaded.lookup)),
    // The label makes the unit file unique, so that the node refuses a second command with the same `--name`.
    label: [...(args.label ?? []), `${composeLabelPrefix}slug=${uniqueName}`],
  }
  const names = ['env', 'user', 'workdir', 'publish', 'label', 'cap-add', 'cap-drop'] as const
  const flags = names.flatMap((name) =>
    [settings[name] ?? []].flat().map((value) => ({ name, value })),
  )
  return oneOffOf(plan.name, service, {
    ...options,
    name: args.name ?? uniqueName,
    entrypoint: args.entrypoint === undefined ? undefined : entrypointWords(args.entrypoint),
    skipsDependencies: !args.deps,
    usesAliases: args['use-aliases'],
    autoRemoves: args.detach && args.rm,
    flags: [...(args['service-ports'] ? portFlagsOf(service) : []), ...flags],
  })
}

/** Rejects with JGD_USAGE and JGD_UNIT_EXISTS. */
async function requireFreeName(
  name: string,
  unit: string,
  { loaded, current, prepare }: Planned,
): Promise<void> {
  if (!serviceNamePattern.test(name))
    throw usageError(`--name ${name}: a name has only letters, digits, "_", "." and "-"`)
  const written = loaded.root.entries.get('services')
  const isInFile = written?.kind === 'mapping' && written.entries.has(name)
  if (isInFile || current.services.some((each) => each.name === name))
    throw usageError(`--name: ${name} is the name of a service`, 'choose another name')
  if ((await prepare.node.getUnit(unit).catch(ignoreUnknownUnit)) === undefined) return
  throw new JangadaError('JGD_UNIT_EXISTS', `${unit} exists already`, {
    hint: `choose another --name, or remove the unit: jangada destroy ${unit}`,
  })
}

async function destroyOwnUnit(args: RunArguments, unit: string, file: string): Promise<void> {
  // Ctrl-C aborts the command's signal, but must not leave the container running. So these requests get their own
  // signal.
  const { signal } = new AbortController()
  const node = openNode({ ...args, environment: { ...args.environment, signal } })
  try {
    // Another command may have taken the same `--name`, so destroy the unit only if it has this command's file.
    if (args.name === undefined || (await node.getUnit(unit)).file === file)
      await node.destroyUnit(unit)
  } catch (error) {
    // If the cluster refused the unit, there is nothing to destroy. This error must not hide the refusal.
    // A conflict means that `down --remove-orphans` is removing the unit.
    if (!isJangadaError(error, 'JGD_CONFLICT')) ignoreUnknownUnit(error)
  }
}

/**
 * Creates the dependencies that the project lacks, and starts those that are stopped. Existing services are not
 * updated.
 */
export async function startDependencies(
  plan: ProjectPlan,
  service: string,
  options: PrepareOptions,
): Promise<void> {
  const { node } = options
  const { services: current, number: basedOn } = options.current
  const needed = plan.services.filter(({ name }) => name !== service)
  if (needed.length === 0) return
  const missing = needed.filter(({ name }) => !current.some((each) => each.name === name))
  const added = await prepareServices(plan, options, missing)
  const services = [...current, ...added].toSorted(byName)
  await node.deployProject(plan.name, { services, start: needed.map(({ name }) => name), basedOn })
}

interface OneOffRun {
  readonly project: string
  readonly unit: string
  readonly hasTerminal: boolean
  /** Only start the container, and resolve with 0 as soon as it has started. */
  readonly isDetached: boolean
}

/** One run can wait for a client twice, if its engine fails during the start. */
const isSameWait = (a: UnitRow, b: UnitRow): boolean =>
  a.machine === b.machine && a.sinceMs === b.sinceMs

/** Whether the run that was started in the state `waiting` will have no exit code. */
const wasInterrupted = (waiting: UnitRow, now: UnitRow): boolean =>
  now.machine !== waiting.machine ||
  isOnLostMachine(now) ||
  (waitsForClient(now) && !isSameWait(now, waiting))

/** Attaches to the unit's container when it is ready to start, and resolves with its exit code. */
async function runAttached(
  args: GlobalArguments,
  node: Pick<NodeClient, 'getUnit' | 'listServices'>,
  { project, unit, hasTerminal, isDetached }: OneOffRun,
): Promise<number> {
  const until = stateWaiter(args, node, unit, (row) => requireDependencies(node, project, row))
  const attempt = { hasStarted: false }
  const onStart = (): void => {
    attempt.hasStarted = true
  }
  /**
   * The unit's state before the last unanswered attach request. That request may have started the command.
   */
  let stateBeforeUnansweredAttach: UnitRow | undefined
  const runsDetached = (row: UnitRow): boolean => isDetached && isActive(row)
  // The caller prints the result of a detached start.
  const json = args.json && !isDetached
  const request = {
    unit,
    command: undefined,
    hasTerminal,
    onStart,
    ...(isDetached && { settings: { isDetached } }),
  }
  for (;;) {
    const row = await until(
      (each) => waitsForClient(each) || hasFinished(each) || runsDetached(each),
    )
    if (runsDetached(row)) return 0
    if (hasFinished(row)) return reportDetachedExit(args, row)
    if (stateBeforeUnansweredAttach && !isSameWait(row, stateBeforeUnansweredAttach))
      throw interruptedError(stateBeforeUnansweredAttach)
    try {
      return await runInContainer(
        { ...args, json },
        { ...request, machine: row.machine ?? undefined },
      )
    } catch (error) {
      if (!isJangadaError(error, 'JGD_CONFLICT') && !isJangadaError(error, 'JGD_UNREACHABLE'))
        throw error
      if (isJangadaError(error, 'JGD_UNREACHABLE')) stateBeforeUnansweredAttach = row
      // An interactive session cannot be reattached, so fail and let the caller remove the container.
      if (attempt.hasStarted && hasTerminal) throw error
    }
    if (attempt.hasStarted && isDetached) return 0
    if (attempt.hasStarted) {
      // The command may be a long migration, which must not be stopped only because its output is lost.
      args.environment.stderr('warning: the connection broke. Waiting for the end of the command\n')
      const last = await until((each) => hasFinished(each) || wasInterrupted(row, each))
      if (hasFinished(last)) return reportDetachedExit(args, last)
      throw interruptedError(row)
    }
    // The start has either failed or is being retried. The unit's next state tells which.
    await args.environment.sleep(pollMs)
  }
}

const interruptedError = ({ machineName }: UnitRow): JangadaError =>
  new JangadaError(
    'JGD_UNREACHABLE',
    `the connection to ${machineName} broke, and the command may have run only in part`,
    { hint: 'jangada machines' },
  )

const hasFinished = (row: UnitRow): boolean =>
  hasFailed(row) || hasFailedPull(row) || hasCompleted(row)

/** Returns a function that waits until the unit reaches a given state, and prints the unit's status meanwhile. */
function stateWaiter(
  { environment, json }: GlobalArguments,
  node: Pick<NodeClient, 'getUnit'>,
  unit: string,
  checkDependencies: (row: UnitRow) => Promise<void>,
) {
  const startMs = environment.monotonicMs()
  let printed = ''
  const readState = async (): Promise<UnitRow | undefined> => {
    const endMs = environment.monotonicMs() + nodeRestartMsMax
    for (;;) {
      try {
        return (await node.getUnit(unit)).states[0]
      } catch (error) {
        const mayRetry = environment.monotonicMs() < endMs && !environment.signal.aborted
        if (!mayRetry || !isJangadaError(error, 'JGD_UNREACHABLE')) throw error
        await environment.sleep(pollMs)
      }
    }
  }
  return async (isReached: (row: UnitRow) => boolean): Promise<UnitRow> => {
    for (;;) {
      const row = await readState()
      if (row !== undefined && isReached(row)) return row
      if (row !== undefined) await checkDependencies(row)
      const latestStatus = row === undefined || row.message === '' ? printed : statusText(row)
      const status = row?.machine
        ? latestStatus
        : `waiting for a machine; next: jangada why ${unit}`
      // A start without problems prints nothing.
      if (status !== printed && !json && environment.monotonicMs() - startMs > quietMs) {
        environment.stderr(`${status}\n`)
        printed = status
      }
      await environment.sleep(pollMs)
    }
  }
}

/**
 * Reports a command that ended while this client was not attached, and returns the exit code. Never returns 0: a
 * command whose input or output was cut off has not succeeded, whatever its exit code.
 */
function reportDetachedExit({ environment, json }: GlobalArguments, row: UnitRow): number {
  const commandCode = commandCodeOf(row)
  const message =
    commandCode === undefined
      ? row.message
      : `the command ended with ${commandCode}, but its input and output were cut off`
  const code = commandCode || 1
  if (json) printJson(environment, { unit: row.name, code, message })
  else environment.stderr(`${message}\n`)
  return code
}

/** Rejects with JGD_CONFLICT if the container waits for a service that has failed, as Docker Compose does. */
async function requireDependencies(
  node: Pick<NodeClient, 'listServices'>,
  project: string,
  row: UnitRow,
): Promise<void> {
  let awaited = row.run.state === 'waiting' ? row.run.awaited : undefined
  if (awaited === undefined) return
  const { services } = await node.listServices({ project }).catch((error: unknown) => {
    if (isJangadaError(error, 'JGD_UNREACHABLE')) return { services: [] }
    throw error
  })
  // A dependency may itself wait for another one.
  for (let step = 0; step < services.length && awaited !== undefined; step += 1) {
    const service: string = serviceOf(awaited)
    const status = services.find(({ name }) => name === service)
    const { unit = awaited, kind, reason } = { ...status?.waitsFor }
    if (status !== undefined && isStuck(status) && kind === 'failure') {
      const name = containerNameOf(unit)
      throw new JangadaError('JGD_CONFLICT', `the dependency ${name} is not ready: ${reason}`, {
        hint: `jangada compose logs ${nameInProject(project, serviceOf(unit))}`,
      })
    }
    awaited = status?.waitsFor?.awaited
  }
}
