/** `up --abort-on-container-exit` and similar options: print output until a container exits, then stop the services. */
import type { InferredOptionTypes } from 'yargs'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { ProjectPlan } from '../../../core/compose/plan.ts'
import { usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { completes, text } from '../options.ts'
import { pollMs } from '../unit-changes/options.ts'
import { type LogArguments, printServiceLogs } from './logs.ts'
import { readState } from './project.ts'
import { exitCodeOf } from './ps.ts'
import { type StopArguments, stopServices } from './stop.ts'
import { finishDeployment, type Rollout } from './wait.ts'
import { serviceNameOf } from '../../../base/units/projects.ts'
import { replicaNames } from '../../../base/units/services.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'

/** How long to wait for the containers' last output lines. */
const lastLinesMs = 1000

export const exitOptions = {
  'abort-on-container-exit': {
    type: 'boolean',
    describe: 'Print the output until a container exits, then stop the services',
  },
  'abort-on-container-failure': { type: 'boolean', describe: 'The same, until a container fails' },
  'exit-code-from': {
    ...text('Exit with the code of this service; implies --abort-on-container-exit'),
    ...completes('services'),
  },
} as const

type ExitArguments = StopArguments & LogArguments & InferredOptionTypes<typeof exitOptions>

/** Whether `up` waits for an exit. Throws JGD_USAGE. */
export function waitsForExit(
  args: ExitArguments & { readonly detach: boolean | undefined; readonly recreate: boolean },
  { services }: ProjectPlan,
): boolean {
  const name = args['exit-code-from']
  if (name === undefined && !args['abort-on-container-exit'] && !args['abort-on-container-failure'])
    return false
  if (args.detach || args.json || !args.wait || !args.recreate)
    throw usageError('"up" cannot wait for an exit with -d, --json, --no-wait or --no-recreate')
  if (name === undefined) return true
  const service = services.find((each) => each.name === name && each.replicas !== 0)
  if (service === undefined) throw usageError(`--exit-code-from: "up" does not start ${name}`)
  if (service.restart.policy === 'no') return true
  throw usageError(`--exit-code-from: ${name} restarts when it exits`, 'set its "restart" to "no"')
}

export async function runUntilExit(
  args: ExitArguments & { readonly services: readonly string[] },
  plan: ProjectPlan,
  rollout: Rollout,
): Promise<void> {
  const { environment } = args
  // Otherwise `up … | head` would exit with 0 before the result is known, and stop nothing.
  environment.whenOutputCloses('interrupt')
  const sleep = (ms: number) => environment.sleep(ms, { ignoresInterrupt: true })
  const withSignal = (signal: AbortSignal) => ({
    ...args,
    environment: { ...environment, signal, sleep },
  })
  const state = await readState(openNode(args), plan.name)
  // The leader may not have created the units yet.
  const units = plan.services.flatMap((service) =>
    replicaNames(serviceNameOf(plan.name, service), service.replicas).map((name) => ({
      name,
      service: service.name,
    })),
  )
  const stopLogs = new AbortController()
  // This time comes from the cluster, so the clock of this computer does not matter.
  const query = { follow: true, since: state.history.at(-1)?.createdMs }
  const format = { omitsProgress: true }
  const logs = printServiceLogs(withSignal(stopLogs.signal), units, query, format).catch(
    (error: Error) => environment.stderr(`warning: the output ends here: ${error.message}\n`),
  )
  try {
    const { code, stops } = await waitForExit(args, plan, rollout).catch((error: unknown) => {
      if (!environment.signal.aborted || !isJangadaError(error)) throw error
      return interrupted
    })
    // Ctrl-C must stop the services, as in Docker Compose. It aborts the command's signal, so use a new signal.
    const stopArgs = environment.signal.aborted ? withSignal(new AbortController().signal) : args
    // If the user named services, their dependencies keep running, because other services may use them.
    const services = [...(args.services.length > 0 ? args.services : rollout.start)]
    if (stops) await stopServices({ ...stopArgs, services }, openNode(stopArgs), plan.name)
    if (code !== 0) args.setExitCode(code)
    await environment.sleep(lastLinesMs)
  } finally {
    stopLogs.abort()
    await logs
  }
}

const interrupted = { code: 1, stops: true }

/** `stops` is false if the deployment failed before any container exited. As usual, a failed `up` stops nothing. */
async function waitForExit(
  args: ExitArguments,
  plan: ProjectPlan,
  rollout: Rollout,
): Promise<{ readonly code: number; readonly stops: boolean }> {
  const { environment, 'exit-code-from': chosen } = args
  const node = openNode(args)
  let startCode = 0
  await finishDeployment({ ...args, setExitCode: (code) => (startCode = code) }, node, rollout)
  const awaited = plan.services.flatMap(({ dependencies }) =>
    dependencies.flatMap(({ service, kind }) => (kind === 'completed' ? service : [])),
  )
  const endsRun = ({ service, code }: { service: string; code: number }): boolean =>
    code !== 0 ||
    service === chosen ||
    (!args['abort-on-container-failure'] && !awaited.includes(service))
  while (!environment.signal.aborted) {
    const rows = (await readState(node, plan.name)).units.filter(
      ({ isOutdated, desired, service }) =>
        desired === 'launched' && rollout.start.includes(service) && isOutdated !== true,
    )
    const exits = rows
      .flatMap((row) => [exitCodeOf(row) ?? []].flat().map((code) => ({ ...row, code })))
      .toSorted((a, b) => b.code - a.code)
    const exit = exits.find(({ service }) => service === chosen) ?? exits.find(endsRun)
    if (exit !== undefined) {
      environment.stderr(`${containerNameOf(exit.name)} exited with code ${exit.code}\n`)
      if (chosen === undefined || exit.service === chosen) return { code: exit.code, stops: true }
      environment.stderr(`${chosen} has not finished\n`)
      return { code: exit.code || 1, stops: true }
    }
    if (startCode !== 0) return { code: startCode, stops: false }
    if (!rows.some(({ service }) => service === (chosen ?? service)))
      throw new JangadaError('JGD_CONFLICT', 'another command has stopped or replaced the services')
    if (exits.length === rows.length) return { code: 0, stops: true }
    await environment.sleep(pollMs)
  }
  return interrupted
}
