/** `compose run`. The container is a unit of the project, but belongs to no revision. */
import { oneOffOf } from '../../../core/compose/one-off.ts'
import { isJangadaError } from '../../../base/errors.ts'
import type { ProjectPlan } from '../../../core/compose/plan.ts'
import type { UnitAnswer, UnitRow } from '../../../node/api/answers.ts'
import { defineCommand, wordsAfterDashes } from '../command.ts'
import { encodeUrlPart, type NodeClient, openNode } from '../node-client.ts'
import { text, texts } from '../options.ts'
import { printJson } from '../output.ts'
import { pollMs } from '../unit-changes/options.ts'
import { linesMax } from '../units/logs.ts'
import { hasEnded } from '../units/unit-row.ts'
import { type PrepareOptions, prepareServices } from './prepare.ts'
import { deploy, type ProjectArguments, withProjectOptions } from './project.ts'
import { statusText } from './ps.ts'
import { planForCluster, uploadOptions } from './up.ts'
import { unplacedMsMax } from './wait.ts'

const newline = 10

export const run = defineCommand({
  command: 'run <service>',
  describe: 'Run a command once, in a new container of a service',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .usage('$0 compose run <service> [command..]\n\nRun a command once, in a new container')
      .positional('service', {
        type: 'string',
        demandOption: true,
        describe: 'Name of the service',
      })
      .options({
        env: { alias: 'e', ...texts('NAME=VALUE: set a variable') },
        user: { alias: 'u', ...text('User of the container') },
        workdir: { alias: 'w', ...text('Working directory in the container') },
        rm: { type: 'boolean', describe: 'Has no effect: the container is always removed' },
        T: { type: 'boolean', hidden: true },
        ...uploadOptions,
      })
      .example('$0 compose run web ./manage.py migrate', '')
      .epilogue(
        'The services that it depends on start first. The command gets no input: for a shell, use "compose exec".',
      ),
  handler: async (args) => {
    const { plan, current, prepare } = await planForCluster(args, [args.service])
    const { node } = prepare
    await startDependencies(plan, args.service, current.number, prepare)
    const flags = (['env', 'user', 'workdir'] as const).flatMap((name) =>
      [args[name] ?? []].flat().map((value) => ({ name, value })),
    )
    const name = `${args.service}-run-${args.environment.wallMs().toString(36)}`
    const options = { name, command: wordsAfterDashes(args), flags }
    const services = plan.services.flatMap((each) =>
      each.name === args.service ? oneOffOf(plan.name, each, options) : [],
    )
    const [prepared] = await prepareServices(plan, prepare, services)
    const path = `/v1/units/${encodeUrlPart(`${plan.name}-${name}@1.service`)}`
    try {
      await node.call('PUT', path, { file: prepared?.file, desired: 'launched' })
      args.setExitCode(await followToEnd(args, node, path))
    } finally {
      // Ctrl-C ends the other requests, but must not leave the container running.
      const environment = { ...args.environment, signal: new AbortController().signal }
      await openNode({ ...args, environment })
        .call('DELETE', path)
        .catch((error: unknown) => {
          // If the cluster refused the unit, the unit does not exist. JGD_NOT_FOUND must not hide that refusal.
          if (!isJangadaError(error, 'JGD_NOT_FOUND')) throw error
        })
    }
  },
})

/** Creates the dependencies that the project lacks, and starts those that are stopped. Replaces none. */
async function startDependencies(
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

/** Prints the output of the unit at `path`, and resolves with its exit code. */
async function followToEnd(
  args: ProjectArguments,
  node: NodeClient,
  path: string,
): Promise<number> {
  const { environment, json } = args
  const isOver = (row: UnitRow): boolean => row.active === 'failed' || hasEnded(row)
  const startMs = environment.monotonicMs()
  let printed = ''
  const until = async (isReached: (row: UnitRow) => boolean): Promise<UnitRow> => {
    for (;;) {
      const [row] = (await node.get<UnitAnswer>(path)).states
      if (row !== undefined && isReached(row)) return row
      const isUnplaced =
        (row?.machine ?? null) === null && environment.monotonicMs() - startMs > unplacedMsMax
      const latestStatus = row === undefined || row.message === '' ? printed : statusText(row)
      const status = isUnplaced
        ? `waiting for a machine; next: jangada why ${decodeURIComponent(path.replace(/.*\//, ''))}`
        : latestStatus
      if (status !== printed && !json) environment.stderr(`${status}\n`)
      printed = status
      await environment.sleep(pollMs)
    }
  }
  const { containerId } = await until((row) => row.active === 'active' || isOver(row))
  let lineCount = 0
  if (containerId !== undefined) {
    for await (const chunk of await node.stream(`${path}/logs?tail=${linesMax}&follow=1`)) {
      lineCount += chunk.filter((byte) => byte === newline).length
      await (json ? environment.stderrBytes(chunk) : environment.stdoutBytes(chunk))
    }
  }
  if (lineCount >= linesMax)
    environment.stderr(
      `warning: the first lines of the output may be missing. For more than ${linesMax} lines, use "compose exec"\n`,
    )
  const { active, message } = await until(isOver)
  const code = /^exit code (\d+)/.exec(message)?.[1]
  const exitCode = active === 'failed' ? Number(code ?? 1) : 0
  if (json) printJson(environment, { exitCode, message })
  else if (active === 'failed' && code === undefined) environment.stderr(`${message}\n`)
  return exitCode
}
