/** Waits until the leader says that the services of a project are ready or stopped, and prints each step. */
import { isJangadaError } from '../../../base/errors.ts'
import type {
  DeploymentResponse,
  ProjectRow,
  ProjectStatus,
} from '../../../node/api/projects/response-schemas.ts'
import { noMachineCode } from '../environment.ts'
import { despiteOutage, type NodeClient } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { printJson } from '../output.ts'
import { pollMs } from '../unit-changes/options.ts'
import { problemText } from '../../../core/compose/values.ts'
import { type ProjectArguments, readState } from './project.ts'
import { printContainers, statusText } from './ps.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'
import { nameInProject } from '../../../base/units/projects.ts'
import { outageLines } from '../network/hosts.ts'
import type { HostRow } from '../../../node/api/network/hosts.ts'

/** A larger service gets one line with its counts, in place of a line for each container. */
const containerLinesMax = 10

/** A request may also have been slow because its machine died, and another node has answered it. */
const pauseMsMax = 5000

export const waitOptions = {
  wait: {
    type: 'boolean',
    default: true,
    describe: 'Wait until the services run and are healthy; --no-wait returns immediately',
  },
  'wait-timeout': {
    default: 300,
    ...wholeNumber('Give up after this many seconds without progress (default 300)'),
  },
} as const

export type WaitArguments = ProjectArguments & {
  readonly wait: boolean
  readonly 'wait-timeout': number
}

export interface Rollout {
  readonly project: string
  readonly response: DeploymentResponse
  /** The services that must run. */
  readonly start: readonly string[]
}

type Status = ProjectRow['services'][number]

const keyOf = (line: string): string =>
  line.replace(/(?<=: \D).*/s, (text) => text.replaceAll(/[\d.]+/g, ''))
const subjectOf = (line: string): string => line.slice(0, line.indexOf(': '))

/** Prints each line once, and again after something new about its subject, so that a recovery shows. Measures the time without progress. */
export class Progress {
  readonly #args: WaitArguments
  /** The printed lines, without the numbers in their reasons. A pull or a restart loop would print many similar lines. */
  readonly #printed = new Set<string>()
  /** The part of `#printed` that something new has replaced. */
  readonly #outdated = new Set<string>()
  #last = ''
  #changedMs: number

  constructor(args: WaitArguments) {
    this.#args = args
    this.#changedMs = args.environment.monotonicMs()
  }

  show(lines: readonly string[]): void {
    const { environment, json } = this.#args
    if (lines.join() !== this.#last) this.#changedMs = environment.monotonicMs()
    this.#last = lines.join()
    if (json) return
    const current = new Map(lines.map((line) => [keyOf(line), line]))
    const news = new Set(
      [...current.keys()].filter((key) => !this.#printed.has(key)).map(subjectOf),
    )
    for (const key of this.#printed)
      if (news.has(subjectOf(key)) && !current.has(key)) this.#outdated.add(key)
    for (const [key, line] of current) {
      if (this.#outdated.delete(key) || !this.#printed.has(key)) environment.stderr(`${line}\n`)
      this.#printed.add(key)
    }
  }

  /** Repeats `request` during an outage, until the wait is stalled. */
  read<T>(request: () => Promise<T>): Promise<T> {
    return despiteOutage(this.#args, request, () => this.isStalled())
  }

  isStalled(extraSeconds = 0): boolean {
    const { environment, 'wait-timeout': seconds } = this.#args
    return environment.monotonicMs() - this.#changedMs >= (seconds + extraSeconds) * 1000
  }
}

/**
 * Waits for the deployment unless `--no-wait` is given, prints the containers, and sets the exit code. Resolves with the
 * project's routes that are served, if it is ready, and was printed as a table.
 */
export async function finishDeployment(
  args: WaitArguments,
  node: NodeClient,
  rollout: Rollout,
): Promise<readonly HostRow[] | void> {
  const { environment, json, setExitCode } = args
  const { project, response } = rollout
  environment.stderr((response.warnings ?? []).map((each) => `warning: ${problemText(each)}`))
  const changed = response.services.filter(({ change }) => change !== 'none')
  if (!json) environment.stderr(changed.map(({ name, change }) => `${name}: ${change}`))
  if (!args.wait && !json) return
  const { state, code } = args.wait
    ? await waitUntilReady(args, node, rollout)
    : { state: await readState(node, project), code: 0 }
  if (code !== 0) setExitCode(code)
  const isReady = args.wait && code === 0
  const hosts = isReady ? await waitForHosts(args, node, state, rollout.start) : undefined
  if (json) return printJson(environment, { ...state, changes: response.services })
  printContainers(
    { environment, legend: true, full: false, fields: 'name,machine,ports,status' },
    state,
  )
  return hosts
}

async function waitUntilReady(
  args: WaitArguments,
  node: NodeClient,
  { project, response, start }: Rollout,
): Promise<{ readonly state: ProjectRow; readonly code: number }> {
  const { environment } = args
  let progress = new Progress(args)
  let isRolledBack = false
  const changed = response.services.flatMap(({ name, change }) => (change === 'none' ? [] : name))
  const query = { service: [...start], number: response.number, brief: true }
  for (let known = response.status; ; known = undefined) {
    const askedMs = environment.monotonicMs()
    const status = known ?? (await progress.read(() => node.getProjectStatus(project, query)))
    const { project: state, verdict } = status
    const { rollbackCause, restores } =
      state.history.find(({ number }) => number === response.number + 1) ?? {}
    if (rollbackCause !== undefined && !isRolledBack) {
      const back = `The cluster goes back from revision ${response.number} to the services of revision ${restores}`
      environment.stderr([rollbackCause, back])
      progress = new Progress(args)
      isRolledBack = true
    }
    const awaited = state.services.filter(({ service }) => start.includes(service))
    const shown = awaited.filter(
      ({ service, phase }) => phase !== 'ready' || changed.includes(service),
    )
    progress.show(shown.flatMap((each) => progressLines(state, each)))
    if (verdict !== 'progressing' || progress.isStalled()) {
      const whole = status.hasMoreUnits ? await readState(node, project) : state
      environment.stderr(await failureLines(node, { ...status, project: whole }))
      const isUnplaced = verdict === 'no-machine' && !isRolledBack
      return { state: whole, code: verdict === 'ready' ? 0 : isUnplaced ? noMachineCode : 1 }
    }
    // A slow node is asked less often.
    const pauseMs = Math.min(3 * (environment.monotonicMs() - askedMs), pauseMsMax)
    await environment.sleep(Math.max(pollMs, pauseMs))
    if (!environment.signal.aborted) continue
    environment.stderr('interrupted; the services still start\n')
    return { state, code: 1 }
  }
}

/** The routes follow the containers within this time. */
const routeLagMs = 5000

/** The alert of a failing route outlasts the deployment that repairs it. */
const isServed = ({ state }: HostRow): boolean => state === 'up' || state === 'failing'

/**
 * Waits until the proxy serves the host names of the started services, which are ready. Resolves with the project's
 * routes that are up. Reports the others, and sets the exit code.
 */
async function waitForHosts(
  args: WaitArguments,
  node: NodeClient,
  state: ProjectRow,
  start: readonly string[],
): Promise<readonly HostRow[]> {
  if (state.services.every(({ hosts }) => hosts === undefined)) return []
  const { environment } = args
  const progress = new Progress(args)
  const isStarted = (service: string): boolean => start.includes(nameInProject(state.name, service))
  let startingMs = environment.monotonicMs()
  for (;;) {
    const { hosts } = await progress.read(() => node.listHosts())
    const own = hosts.filter(({ project }) => project === state.name)
    const open = own.filter(
      (each) => !isServed(each) && each.cause !== undefined && each.services.some(isStarted),
    )
    if (open.some((each) => each.state === 'starting')) startingMs = environment.monotonicMs()
    const isOver = environment.monotonicMs() - startingMs >= routeLagMs || progress.isStalled()
    if (open.length === 0 || isOver || environment.signal.aborted) {
      environment.stderr(open.flatMap(outageLines))
      if (open.length > 0) args.setExitCode(1)
      return own.filter(isServed)
    }
    progress.show(['host names: waiting for the proxy'])
    await environment.sleep(pollMs)
  }
}

function progressLines(
  { units }: ProjectRow,
  { service, counts, phase, waitsFor }: Status,
): readonly string[] {
  if (counts.wanted > containerLinesMax)
    return [`${service}: ${counts.updated} of ${counts.wanted} updated, ${counts.ready} ready`]
  const rows = units.filter((row) => row.service === service && row.desired === 'launched')
  // Until the leader has seen the request, the rows describe the runs which the request replaces.
  if (phase === 'progressing' && waitsFor === undefined) return []
  return rows.flatMap((row) => {
    const hasCopies = rows.some((other) => other !== row && other.name === row.name)
    const where = hasCopies && row.machineName !== null ? ` on ${row.machineName}` : ''
    return row.isOutdated ? [] : `${containerNameOf(row.name)}${where}: ${statusText(row)}`
  })
}

const failureTexts = {
  failed: 'has failed',
  blocked: 'cannot start',
  progressing: 'is not ready in time',
} as const

/** Why the wait has ended, unless the services are ready. */
async function failureLines(
  node: NodeClient,
  { verdict, service = '', project: state }: ProjectStatus,
): Promise<readonly string[]> {
  if (verdict === 'ready') return []
  if (verdict === 'rolled-back') return ['next: jangada compose logs']
  if (verdict === 'stopped') return [`${service}: another command has stopped it`]
  const { waitsFor } = { ...state.services.find((each) => each.service === service) }
  const { unit, machine, isMachineFault, reason = 'unknown' } = { ...waitsFor }
  if (verdict === 'no-machine') return noMachineLines(node, state, unit ?? '')
  const where = state.units.find((row) => row.machine === machine)?.machineName
  const name = unit === undefined ? service : containerNameOf(unit) + (where ? ` on ${where}` : '')
  const back = state.number > 1 ? '; to go back: jangada compose rollback' : ''
  return [
    `${name} ${failureTexts[verdict]}: ${reason}`,
    isMachineFault
      ? 'next: the fault is on its machine: jangada doctor'
      : `next: jangada compose logs ${service}${back}`,
  ]
}

async function noMachineLines(
  node: NodeClient,
  { units }: ProjectRow,
  unit: string,
): Promise<readonly string[]> {
  const { machines } = await node.explainUnit(unit)
  const keepsRunning = units.some(({ name, isDisplaced }) => name === unit && isDisplaced)
  return [
    `no machine can run ${containerNameOf(unit)} now. It starts as soon as one can.`,
    ...machines.slice(0, 5).map((machine) => `  ${machine.name}: ${machine.reason}`),
    ...(machines.length > 5 ? [`  for all machines: jangada why ${containerNameOf(unit)}`] : []),
    ...(keepsRunning
      ? ['its old container keeps running; to go back: jangada compose rollback']
      : []),
  ]
}

/**
 * Waits until no reachable machine has a container of the `services`. Sets the exit code and resolves with false if that
 * takes too long, after Ctrl-C, and if another command starts a service again. `timeout` is the stop's grace period.
 */
export async function waitUntilStopped(
  args: WaitArguments & { readonly timeout: number | undefined },
  node: NodeClient,
  project: string,
  services: readonly string[],
): Promise<boolean> {
  const { environment } = args
  const progress = new Progress(args)
  let remaining = services
  try {
    while (!environment.signal.aborted && !progress.isStalled(args.timeout)) {
      const { services: rows } = await progress.read(() => node.listServices({ project }))
      const rowOf = (name: string) => rows.find((row) => nameInProject(project, row.name) === name)
      const started = services.find((name) => {
        const { phase = 'stopped', waitsFor } = { ...rowOf(name) }
        return phase === 'ready' || (waitsFor !== undefined && waitsFor.kind !== 'stop')
      })
      if (started !== undefined) {
        environment.stderr(`${started}: another command has started it again\n`)
        args.setExitCode(1)
        return false
      }
      remaining = services.filter((name) => (rowOf(name)?.phase ?? 'stopped') !== 'stopped')
      progress.show(
        services.flatMap((name) => (remaining.includes(name) ? [] : `${name}: stopped`)),
      )
      if (remaining.length === 0) return true
      await environment.sleep(pollMs)
    }
  } catch (error) {
    // Ctrl-C also aborts the requests.
    if (!environment.signal.aborted || !isJangadaError(error, 'JGD_UNREACHABLE')) throw error
  }
  environment.stderr(
    `these have not stopped yet, and the cluster goes on stopping them: ${remaining.join(', ')}\n`,
  )
  args.setExitCode(1)
  return false
}
