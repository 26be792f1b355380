/** Waits until the containers of a deployment are ready, and prints each step. */
import { unitsOfService } from '../../../base/units/projects.ts'
import { dependenciesOfFile } from '../../../core/compose/unit-file.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type {
  DeployedUnit,
  DeploymentResponse,
  ServiceRecord,
} from '../../../node/api/projects/response-schemas.ts'
import { noMachineCode } from '../environment.ts'
import type { NodeClient } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { printJson } from '../output.ts'
import { pollMs } from '../unit-changes/options.ts'
import { hasEnded } from '../units/unit-row.ts'
import { deploy, problemText, type ProjectArguments, readRevision, readState } from './project.ts'
import { containerName, printContainers, statusText } from './ps.ts'

/** A container that has restarted this often during the wait is not going to stay up. */
const restartsMax = 8
/**
 * A unit without a machine is reported after this time. The leader places a unit within milliseconds if any machine can
 * run it.
 */
export const unplacedMsMax = 2000
/**
 * A state is trusted only after it has lasted this long, because a container that exits immediately is reported as
 * running for a moment.
 */
const steadyMs = 1000
/** The longest wait for the leader to complete an update or roll it back. The leader normally needs much less. */
const leaderDecisionMsMax = 10_000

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
type Outcome = 'ready' | 'waiting' | 'failed'

interface WaitResult {
  /** The exit code. */
  readonly code: number
  /** The service that has failed, or is not ready in time. */
  readonly failed?: string
  /** The failure that made the leader roll the deployment back. Absent if there was no rollback. */
  readonly rollbackCause?: string
}

export interface Rollout {
  readonly project: string
  readonly response: DeploymentResponse
  readonly services: readonly ServiceRecord[]
  /** The services that must run. */
  readonly start: readonly string[]
  /** The containers count as ready when nothing has changed for this long. */
  readonly monitorMs?: number
  /** The units for which any exit after an update is a failure, even with exit code 0. */
  readonly mustKeepRunning?: ReadonlySet<string>
}

/** Waits for the deployment unless `--no-wait` is given, prints the containers, and sets the exit code. */
export async function finishDeployment(
  args: WaitArguments,
  node: NodeClient,
  rollout: Rollout,
): Promise<void> {
  const { environment, json, setExitCode } = args
  const { project, response, services, start, monitorMs = 0 } = rollout
  environment.stderr((response.warnings ?? []).map((each) => `warning: ${problemText(each)}`))
  const changed = response.units.filter(({ change }) => change !== 'none')
  if (!json)
    environment.stderr(
      changed.map((unit) => `${containerName(project, unit.name)}: ${unit.change}`),
    )
  const units = response.units.filter(
    ({ change, service }) => change !== 'removed' && start.includes(service),
  )
  if (args.wait) {
    const wait = new RolloutWait(args, node, rollout, units)
    const { code, failed, rollbackCause } = await wait.run(response.number, monitorMs)
    if (rollbackCause !== undefined) await followRollback(args, node, rollout, rollbackCause)
    // Never reset the exit code to 0: `compose restart` may already have set it because a container did not stop.
    if (code !== 0) setExitCode(code)
    if (rollbackCause !== undefined) return
    if (failed !== undefined) {
      const back = response.number > 1 ? '; to go back: jangada compose rollback' : ''
      environment.stderr(`next: jangada compose logs ${failed}${back}\n`)
    }
  }
  const state = await readState(node, project)
  if (json) printJson(environment, { ...state, changes: response.units })
  else if (args.wait)
    printContainers(
      { environment, legend: true, full: false, fields: 'name,machine,ports,status' },
      state,
      services,
    )
}

async function followRollback(
  args: WaitArguments,
  node: NodeClient,
  { project, response: failed, start }: Rollout,
  cause: string,
): Promise<void> {
  const { number, services } = await readRevision(node, project)
  args.environment.stderr([
    cause,
    `The cluster goes back from revision ${failed.number} to the services of revision ${failed.number - 1}`,
  ])
  // Deploying the same services again changes nothing, but returns the unit file hashes. The wait needs them
  // to recognise the restored version.
  const response = await deploy(node, project, { services, start: [], basedOn: number })
  await finishDeployment(args, node, { project, response, services, start })
}

/** A container in the progress output. `name` includes the machine if the unit has containers on several machines. */
interface ContainerStatus {
  readonly name: string
  readonly machine: string | null
  readonly text: string
}

interface SeenUnit {
  /** The statuses of all the unit's containers. Used to detect changes. */
  readonly summary: string
  /** The container that is furthest from being ready. */
  readonly worst: ContainerStatus
  /** The number of restarts when the wait began. */
  readonly restarts: number
}

class RolloutWait {
  readonly #args: WaitArguments
  readonly #node: NodeClient
  readonly #project: string
  readonly #services: readonly ServiceRecord[]
  readonly #mustKeepRunning: ReadonlySet<string>
  #units: readonly DeployedUnit[]
  /** Keyed by unit. */
  readonly #seen = new Map<string, SeenUnit>()
  /** Keyed by unit: its last status with a failure reason. A restarting container shows that reason only briefly. */
  readonly #problems = new Map<string, ContainerStatus>()
  /** The printed lines, with numbers stripped. Otherwise a pull or a restart loop would print many similar lines. */
  readonly #printed = new Set<string>()
  #changedMs: number

  constructor(
    args: WaitArguments,
    node: NodeClient,
    { project, services, mustKeepRunning = new Set() }: Rollout,
    units: readonly DeployedUnit[],
  ) {
    this.#args = args
    this.#node = node
    this.#project = project
    this.#services = services
    this.#mustKeepRunning = mustKeepRunning
    this.#units = units
    this.#changedMs = args.environment.monotonicMs()
  }

  async run(revision: number, monitorMs: number): Promise<WaitResult> {
    const { environment } = this.#args
    const hasChanges = this.#units.some(({ change }) => change !== 'none')
    const steadyAfterMs = hasChanges ? Math.max(steadyMs, monitorMs) : 0
    while (!environment.signal.aborted) {
      const { units: allRows, history, watchedUnits } = await readState(this.#node, this.#project)
      const { rollbackCause } = history.find(({ number }) => number === revision + 1) ?? {}
      if (rollbackCause !== undefined) return { code: 1, rollbackCause }
      await this.#dropUnitsRemovedByAutoscaler(allRows)
      const units = this.#units.map((unit) => {
        // Ignore the unit's row on a lost machine once it has a row on another machine.
        const own = allRows.filter(({ name }) => name === unit.name)
        const rows = own.some(({ sub }) => sub !== 'lost')
          ? own.filter(({ sub }) => sub !== 'lost')
          : own
        return { unit, rows, outcome: this.#update(unit, rows) }
      })
      const unchangedMs = environment.monotonicMs() - this.#changedMs
      const waiting = units.filter(({ outcome }) => outcome === 'waiting')
      const failed = units.find(({ outcome }) => outcome === 'failed')
      // With "failure_action: rollback", the leader decides whether the update has failed. So keep waiting while the
      // leader still watches some units.
      const isWatched = watchedUnits.length > 0 && unchangedMs < steadyAfterMs + leaderDecisionMsMax
      if (failed !== undefined && !isWatched && (unchangedMs >= steadyMs || !hasChanges))
        return this.#giveUp(failed.unit, 'has failed')
      if (
        failed === undefined &&
        waiting.length === 0 &&
        !isWatched &&
        unchangedMs >= steadyAfterMs
      )
        return { code: 0 }
      if (unchangedMs >= unplacedMsMax && (await this.#reportUnplaceable(waiting)))
        return { code: noMachineCode }
      if (waiting[0] !== undefined && unchangedMs >= this.#args['wait-timeout'] * 1000)
        return this.#giveUp(waiting[0].unit, 'is not ready in time')
      await environment.sleep(pollMs)
    }
    environment.stderr('interrupted; the services still start\n')
    return { code: 1 }
  }

  /** An autoscaler may remove units during the wait. */
  async #dropUnitsRemovedByAutoscaler(rows: readonly UnitRow[]): Promise<void> {
    if (this.#units.every((unit) => rows.some(({ name }) => name === unit.name))) return
    const { services, autoscaled } = await readRevision(this.#node, this.#project)
    const names = new Set(services.flatMap((service) => unitsOfService(this.#project, service)))
    this.#units = this.#units.filter(
      ({ name, service }) => names.has(name) || !autoscaled.includes(service),
    )
  }

  #update(unit: DeployedUnit, rows: readonly UnitRow[]): Outcome {
    const current = rows.filter(({ hash }) => hash === unit.hash)
    const seen = this.#seen.get(unit.name)
    const restarts = Math.max(0, ...current.map((row) => row.restarts))
    const statusOf = (row: UnitRow) => this.#statusOf(row, rows.length > 1)
    const statuses = current.map(statusOf)
    const summary = statuses.map(({ name, text }) => `${name}: ${text}`).join('\n')
    const restarting = current.find(({ sub }) => sub === 'auto-restart')
    const first = (outcome: Outcome) => current.find((row) => outcomeOf(row) === outcome)
    const worst = first('failed') ?? restarting ?? first('waiting') ?? current[0]
    if (worst !== undefined && summary !== seen?.summary) {
      const restartsBefore = seen?.restarts ?? restarts
      this.#seen.set(unit.name, { summary, worst: statusOf(worst), restarts: restartsBefore })
      this.#changedMs = this.#args.environment.monotonicMs()
      if (restarting !== undefined) this.#problems.set(unit.name, statusOf(restarting))
      if (seen !== undefined || unit.change !== 'none') this.#print(unit, statuses)
    }
    const restartsInWait = restarts - (seen?.restarts ?? restarts)
    const restarted = current.find((row) => row.restarts === restarts)
    if (restartsInWait > 0 && restarted !== undefined)
      this.#reportMissedExit(unit, statusOf(restarted))
    if (restartsInWait >= restartsMax) return 'failed'
    const mayEnd = unit.change !== 'replaced' || !this.#mustKeepRunning.has(unit.name)
    const ended = current.find((row) => row.active === 'inactive' && hasEnded(row))
    if (!mayEnd && ended !== undefined) {
      const text = 'it has exited with 0, although its earlier version kept running'
      this.#problems.set(unit.name, { ...statusOf(ended), text })
      return 'failed'
    }
    const outcomes = current.map(outcomeOf)
    if (outcomes.includes('failed')) return 'failed'
    return current.length > 0 && current.length === rows.length && !outcomes.includes('waiting')
      ? 'ready'
      : 'waiting'
  }

  /** Reports an exit that no poll saw. A crash loop's first restart delays are so short that polls can miss them. */
  #reportMissedExit(unit: DeployedUnit, container: ContainerStatus): void {
    if (this.#problems.has(unit.name)) return
    const text = `restarting: its container has exited (jangada logs --previous ${unit.name})`
    this.#problems.set(unit.name, { ...container, text })
    this.#print(unit, [{ ...container, text }])
  }

  #statusOf(row: UnitRow, namesMachine: boolean): ContainerStatus {
    const where = namesMachine && row.machineName !== null ? ` on ${row.machineName}` : ''
    const name = containerName(this.#project, row.name) + where
    return { name, machine: row.machine, text: statusText(row) }
  }

  #print(unit: DeployedUnit, statuses: readonly ContainerStatus[]): void {
    const { environment, json } = this.#args
    for (const { name, machine, text } of statuses) {
      const key = `${unit.name} ${machine} ${text.replaceAll(/[\d.]+/g, '')}`
      if (json || this.#printed.has(key)) continue
      this.#printed.add(key)
      environment.stderr(`${name}: ${text}\n`)
    }
  }

  #giveUp({ name, service }: DeployedUnit, what: string): WaitResult {
    const unknown = { name: containerName(this.#project, name), text: 'unknown' }
    const last = this.#seen.get(name)?.worst ?? unknown
    // The colon in `running (health: starting)` is not followed by a failure reason.
    const status = /(?<!health): /.test(last.text) ? last : (this.#problems.get(name) ?? last)
    const reason = status.text.replace(/^failed: /, '')
    this.#args.environment.stderr(`${status.name} ${what}: ${reason}\n`)
    return { code: 1, failed: service }
  }

  /** Resolves with true if it has printed why no machine may run one of the units. */
  async #reportUnplaceable(
    waiting: readonly { readonly unit: DeployedUnit; readonly rows: readonly UnitRow[] }[],
  ): Promise<boolean> {
    // A moving unit will free its old container's capacity once the move is complete.
    const isMoving = ({ rows }: (typeof waiting)[number]): boolean =>
      rows.some(({ isDisplaced }) => isDisplaced) && rows.some(({ isDisplaced }) => !isDisplaced)
    if (waiting.some(isMoving)) return false
    const unplaced = waiting.find(({ rows }) =>
      rows.every(({ machine, sub }) => machine === null || sub === 'lost'),
    )
    const displaced = waiting.filter(({ rows }) => rows.every(({ isDisplaced }) => isDisplaced))
    const candidates = [unplaced ?? [], displaced].flat().map(({ unit }) => unit)
    const stuck = new Map<DeployedUnit, readonly MachineVerdict[]>()
    const movable: string[] = []
    for (const [service, [next]] of Map.groupBy(candidates, (each) => each.service)) {
      if (next === undefined) continue
      const { machines } = await this.#node.explainUnit(next.name)
      if (machines.some(mayRunUnit)) movable.push(service)
      else stuck.set(next, machines)
    }
    const [first] = stuck
    const blocked = this.#withDependents([...stuck.keys()], waiting)
    // Another service may be waiting to move its next container, and that move may free the capacity.
    if (first === undefined || movable.some((service) => !blocked.has(service))) return false
    const [unit, machines] = first
    this.#args.environment.stderr([
      `no machine can run ${containerName(this.#project, unit.name)} now. It starts as soon as one can.`,
      ...machines.slice(0, 5).map((machine) => `  ${machine.name}: ${machine.reason}`),
      `next: jangada why ${unit.name}`,
      ...(unit === unplaced?.unit
        ? []
        : ['its old container keeps running; to go back: jangada compose rollback']),
    ])
    return true
  }

  /** The services of `units`, and the waiting services that depend on them, directly or via other waiting services. */
  #withDependents(
    units: readonly DeployedUnit[],
    waiting: readonly { readonly unit: DeployedUnit }[],
  ): ReadonlySet<string> {
    const found = new Set(units.map(({ service }) => service))
    const others = this.#services.filter(({ name }) =>
      waiting.some(({ unit }) => unit.service === name),
    )
    // The loop also visits the services that it adds.
    for (const service of found) {
      for (const { name, file } of others)
        if (dependenciesOfFile(this.#project, file).includes(service)) found.add(name)
    }
    return found
  }
}

type MachineVerdict = Awaited<ReturnType<NodeClient['explainUnit']>>['machines'][number]

const mayRunUnit = ({ verdict, isTemporary }: MachineVerdict): boolean =>
  verdict === 'possible' || isTemporary === true

export function outcomeOf(row: UnitRow): Outcome {
  const { active, sub, health, load } = row
  const cannotStart = load === 'error' || sub === 'image-pull-backoff' || sub === 'start-limit-hit'
  if (active === 'failed' || health === 'unhealthy' || cannotStart) return 'failed'
  // Wait until the store records that the unit has ended. Before that, a power cut would make the unit run again.
  return row.ended === true || (active === 'active' && health !== 'starting') ? 'ready' : 'waiting'
}
