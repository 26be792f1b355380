/**
 * `compose run`. Its one-off container runs as a unit of the project, but is not part of any revision (deployed
 * version) of the project.
 */
import { oneOffName, oneOffOf } from '../../../core/compose/one-off.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { splitWords } from '../../../core/compose/process.ts'
import type { Flag, ProjectPlan, ServicePlan } from '../../../core/compose/plan.ts'
import type { Lookup } from '../../../core/compose/variables.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, type GlobalArguments, usageError, wordsAfterDashes } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { text, repeatableText } from '../options.ts'
import { printJson } from '../output.ts'
import { pollMs } from '../unit-changes/options.ts'
import { runInContainer } from '../units/exec.ts'
import { hasEnded } from '../units/unit-row.ts'
import { dependencyChecker } from './dependency-check.ts'
import { refuseUnsupportedFlag, terminalOptions } from './flags.ts'
import { pullOptions } from './image-options.ts'
import { type PrepareOptions, prepareServices } from './prepare.ts'
import { deploy, withProjectOptions } from './project.ts'
import { statusText } from './ps.ts'
import { planForCluster, uploadOptions } from './up.ts'
import { unplacedMsMax } from './wait.ts'

/** How long to retry an unreachable node. The container keeps running while that node restarts. */
const nodeRestartMsMax = 60_000

function entrypointWords(written: string): readonly string[] {
  const refuse = (reason: string): never => {
    throw usageError(`--entrypoint: ${reason}`)
  }
  return splitWords(written, { error: refuse, warn: refuse })
}

/** Completes `-e NAME` with the value in the shell or in `.env`. Without such a value, the option has no effect. */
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

export const run = defineCommand({
  command: 'run <service>',
  describe: 'Run a command once, in a new container of a service',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    withProjectOptions(yargs)
      .usage('$0 compose run <service> [command..]\n\nRun a command once, in a new container')
      .positional('service', {
        type: 'string',
        demandOption: true,
        describe: 'Name of the service',
      })
      .options({
        env: {
          alias: 'e',
          ...repeatableText('NAME=VALUE: set a variable; NAME alone: copy it from this shell'),
        },
        user: { alias: 'u', ...text('User of the container') },
        workdir: { alias: 'w', ...text('Working directory in the container') },
        rm: { type: 'boolean', describe: 'Has no effect: the container is always removed' },
        entrypoint: text("Run this in place of the service's entrypoint and command"),
        ...depsOption,
        publish: repeatableText(
          "[HOST:]CONTAINER: publish a port on the container's machine; also -p",
        ),
        'service-ports': {
          alias: 'P',
          type: 'boolean',
          describe: "Publish the service's ports there",
        },
        ...terminalOptions,
        ...pullOptions,
        ...uploadOptions,
      })
      .example([
        ['$0 compose run web ./manage.py migrate', ''],
        ['$0 compose run --no-deps web sh', 'A shell'],
        ['$0 compose run -T db psql -h db < dump.sql', ''],
      ]),
  handler: async (args) => {
    // Jangada's own `--volume` takes only a path. A value with a colon is meant as Docker's `-v SOURCE:TARGET`.
    if (args.volume?.some((each) => each.includes(':'))) refuseUnsupportedFlag('run', '-v')
    const { plan, loaded, current, prepare } = await planForCluster(args, [args.service])
    const { node } = prepare
    const { environment, deps } = args
    const entrypoint = args.entrypoint === undefined ? undefined : entrypointWords(args.entrypoint)
    if (deps) await startDependencies(plan, args.service, current.number, prepare)
    const settings = { ...args, env: args.env?.flatMap((each) => withValue(each, loaded.lookup)) }
    const flags = (['env', 'user', 'workdir', 'publish'] as const).flatMap((name) =>
      [settings[name] ?? []].flat().map((value) => ({ name, value })),
    )
    const name = oneOffName(args.service, environment.wallMs())
    const hasTerminal =
      environment.terminal.isInputTty &&
      environment.isOutputTty &&
      !args.json &&
      !args.T &&
      args.tty !== false
    const command = wordsAfterDashes(args)
    const options = { name, command, hasTerminal, entrypoint, skipsDependencies: !deps }
    const services = plan.services.flatMap((each) => {
      if (each.name !== args.service) return []
      const ports = args['service-ports'] ? portFlagsOf(each) : []
      return oneOffOf(plan.name, each, { ...options, flags: [...ports, ...flags] })
    })
    const [prepared] = await prepareServices(plan, prepare, services)
    const unit = `${plan.name}-${name}@1.service`
    environment.whenOutputCloses('interrupt')
    try {
      await node.submitUnit(unit, { file: prepared?.file, desired: 'launched' })
      args.setExitCode(await runAttached(args, node, { project: plan.name, unit, hasTerminal }))
    } finally {
      // Ctrl-C aborts the command's signal, but must not leave the container running. So this request gets its own
      // signal.
      const { signal } = new AbortController()
      await openNode({ ...args, environment: { ...environment, signal } })
        .destroyUnit(unit)
        .catch((error: unknown) => {
          // If the cluster refused the unit, there is nothing to destroy. Ignore JGD_UNIT_UNKNOWN, so that it does not
          // hide the refusal.
          if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN')) throw error
        })
    }
  },
})

/**
 * Creates the dependencies that the project lacks, and starts those that are stopped. Existing services are not
 * updated.
 */
export async function startDependencies(
  plan: ProjectPlan,
  service: string,
  basedOn: number,
  options: PrepareOptions,
): Promise<void> {
  const { node, current } = options
  const needed = plan.services.filter(({ name }) => name !== service)
  if (needed.length === 0) return
  const missing = needed.filter(({ name }) => !current.some((each) => each.name === name))
  const added = await prepareServices(plan, options, missing)
  const services = [...current, ...added].toSorted((a, b) => (a.name < b.name ? -1 : 1))
  await deploy(node, plan.name, { services, start: needed.map(({ name }) => name), basedOn })
}

/** Attaches to the unit's container when it is ready to start, and resolves with its exit code. */
async function runAttached(
  args: GlobalArguments,
  node: Pick<NodeClient, 'getUnit' | 'listProjects'>,
  {
    project,
    unit,
    hasTerminal,
  }: { readonly project: string; readonly unit: string; readonly hasTerminal: boolean },
): Promise<number> {
  const until = stateWaiter(args, node, unit, dependencyChecker(args.environment, node, project))
  const attempt = { hasStarted: false }
  const onStart = (): void => void (attempt.hasStarted = true)
  /**
   * The unit's state before the last attempt to attach that got no response. That attempt may have started the command.
   */
  let stateBeforeUnansweredAttach: UnitRow | undefined
  for (;;) {
    const row = await until((each) => each.sub === 'waiting-for-client' || hasFinished(each))
    if (hasFinished(row)) return reportDetachedExit(args, row)
    if (
      stateBeforeUnansweredAttach &&
      (row.machine !== stateBeforeUnansweredAttach.machine ||
        row.sinceMs !== stateBeforeUnansweredAttach.sinceMs)
    )
      throw interruptedError(stateBeforeUnansweredAttach)
    try {
      const machine = row.machine ?? undefined
      return await runInContainer(args, { unit, machine, command: undefined, hasTerminal, onStart })
    } catch (error) {
      if (!isJangadaError(error, 'JGD_CONFLICT') && !isJangadaError(error, 'JGD_UNREACHABLE'))
        throw error
      if (isJangadaError(error, 'JGD_UNREACHABLE')) stateBeforeUnansweredAttach = row
      // An interactive session cannot be reattached, so fail and let the caller remove the container.
      if (attempt.hasStarted && hasTerminal) throw error
    }
    if (attempt.hasStarted) {
      // The command may be a long migration, which must not be stopped only because its output is lost.
      args.environment.stderr('warning: the connection broke. Waiting for the end of the command\n')
      const last = await until(
        (each) => hasFinished(each) || each.machine !== row.machine || each.sub === 'lost',
      )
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
  row.active === 'failed' || row.sub === 'image-pull-backoff' || hasEnded(row)

/** Returns a function that waits for a state of the unit, and prints the unit's status meanwhile. */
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
      if (status !== printed && !json && environment.monotonicMs() - startMs > unplacedMsMax) {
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
  const own = row.active === 'inactive' ? '0' : /^exit code (\d+)/.exec(row.message)?.[1]
  const message =
    own === undefined
      ? row.message
      : `the command ended with ${own}, but its input and output were cut off`
  const code = Number(own ?? 1) || 1
  if (json) printJson(environment, { unit: row.name, code, message })
  else environment.stderr(`${message}\n`)
  return code
}
