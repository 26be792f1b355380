/**
 * Runs on the leader. It monitors the updates of Compose projects that have `failure_action: rollback`, and deploys the
 * previous revision when an update fails. The update is stored in the project's record, so monitoring survives a change
 * of leader and needs no connected client.
 */
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/text.ts'
import {
  machines,
  placements,
  projectRevisions,
  projects,
  states,
  units,
} from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { Stored } from '../../../core/records/record.ts'
import { textMax } from '../../../core/records/fields.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import { type UpdatedUnit, UpdateMonitor } from '../../../core/rollout/update-monitor.ts'
import type { Operation } from '../../../core/store/types.ts'
import { sleep } from '../../../ports/clock.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../../leader/context.ts'
import { decideDeployment } from './deployment.ts'

const checkEveryMs = 200

type Project = Stored<ProjectRecord>
type Update = NonNullable<ProjectRecord['update']>

export function startAutomaticRollbacks(context: ControllerContext, leaderTerm: LeaderTerm): void {
  /** One monitor for each update in progress, keyed by the `modRevision` of the project's record. */
  const monitors = new Map<number, AbortController>()
  const view = watchRecords(context, projects, leaderTerm, () => {
    const current = new Map(view.items.values().map((each) => [each.modRevision as number, each]))
    for (const [modRevision, stop] of monitors) {
      if (current.has(modRevision)) continue
      stop.abort()
      monitors.delete(modRevision)
    }
    for (const [modRevision, project] of current) {
      const { update } = project.value
      if (update === undefined || monitors.has(modRevision)) continue
      const stop = new AbortController()
      monitors.set(modRevision, stop)
      const signal = AbortSignal.any([stop.signal, leaderTerm.signal])
      void monitorUpdate(context, { ...leaderTerm, signal }, project, update)
    }
  })
}

/**
 * Runs until the project's record changes. The monitor ends itself in the same way: its final write changes that
 * record. Never rejects.
 */
async function monitorUpdate(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  project: Project,
  update: Update,
): Promise<void> {
  const { store, clock, log } = context
  const { signal, term } = leaderTerm
  const read: typeof states.read = (item) => {
    const [, unitName] = states.partsOf(item.key)
    return update.units.includes(unitName) ? states.read(item) : undefined
  }
  const view = watchRecords(context, { ...states, read }, leaderTerm, () => undefined)
  const monitor = new UpdateMonitor(update.monitorMs)
  while (!signal.aborted) {
    await sleep(clock, checkEveryMs, signal)
    try {
      const outcome = monitor.observe(
        await readUnits(context, update, view.values),
        clock.monotonicMs(),
      )
      if (outcome.kind === 'running' || signal.aborted) continue
      const { compare, then } =
        outcome.kind === 'failed'
          ? await buildRollbackTransaction(
              context,
              project,
              `${outcome.unit} has failed: ${outcome.reason}`,
            )
          : clearUpdateTransaction(
              project,
              outcome.kind === 'stalled' ? [stalledEvent(context, project)] : [],
            )
      await store.transact({ compare, then, otherwise: [], term })
    } catch (error) {
      log.debug('cannot check an update', {
        project: project.value.name,
        cause: describeError(error),
      })
    }
  }
}

async function readUnits(
  { store }: ControllerContext,
  update: Update,
  allStates: readonly UnitStateRecord[],
): Promise<readonly UpdatedUnit[]> {
  const usableStates: UnitStateRecord[] = []
  for (const state of allStates) {
    // Any machine can report a state for any unit, so use only the reports of machines on which the unit is placed.
    const isPlaced =
      (await readLocalRecord(store, placements, state.machine, state.unit)) !== undefined
    const machine = isPlaced ? await readLocalRecord(store, machines, state.machine) : undefined
    if (machine?.value.status === 'ready') usableStates.push(state)
  }
  const byUnit = Map.groupBy(usableStates, ({ unit }) => unit)
  const found: UpdatedUnit[] = []
  for (const name of update.units) {
    const { desired, hash = '' } = (await readLocalRecord(store, units, name))?.value ?? {}
    const wasRunning = update.runningUnits?.includes(name) === true
    if (desired === 'launched')
      found.push({ name, hash, wasRunning, states: byUnit.get(name) ?? [] })
  }
  return found
}

const stalledEvent = (context: ControllerContext, { value: { name } }: Project): Operation =>
  putEvent(context, {
    kind: 'project.update-stalled',
    severity: 'warning',
    message: `the update of the project ${name} makes no progress, and is no longer rolled back automatically. Next: jangada compose -p ${name} ps`,
  })

function clearUpdateTransaction(project: Project, events: readonly Operation[] = []) {
  const { update: _update, ...record } = project.value
  return {
    compare: [unchanged(project.key, project)],
    then: [projects.put(record, record.name), ...events],
  }
}

/** The rollback has the permissions of the user who has deployed the update. Stopped services stay stopped. */
async function buildRollbackTransaction(
  context: ControllerContext,
  project: Project,
  failure: string,
) {
  const { name, revisions, update } = project.value
  const [previous = 0, current = 0] = revisions.slice(-2).map(({ number }) => number)
  const earlier = await readLocalRecord(context.store, projectRevisions, name, String(previous))
  const permissions = {
    isPrivileged: update?.isPrivileged === true,
    mayUseHostUnits: false,
    limits: undefined,
    hasOnlyMonitorScope: false,
  }
  const report = (severity: 'warning' | 'alarm', result: string) => {
    const message = `revision ${current} of the project ${name} ${result}`
    return putEvent(context, {
      kind: 'project.rolled-back',
      severity,
      message,
      units: update?.units ?? [],
    })
  }
  try {
    if (earlier === undefined) return clearUpdateTransaction(project)
    const rollbackCause = cutText(failure, textMax)
    const deployment = {
      project: name,
      services: earlier.value.services,
      // No service is started: each unit keeps its desired state.
      start: [],
      basedOn: current,
      rollbackCause,
    }
    const { compare, then } = await decideDeployment({ ...context, permissions }, deployment)
    return {
      compare,
      then: [
        ...then,
        report('warning', `was rolled back to revision ${previous}, because ${failure}`),
      ],
    }
  } catch (error) {
    const refusals = [
      'JGD_FORBIDDEN',
      'JGD_CONFLICT',
      'JGD_UNIT_EXISTS',
      'JGD_TOO_LARGE',
      'JGD_TOO_MANY',
    ] as const
    if (!refusals.some((code) => isJangadaError(error, code))) throw error
    const result = `has failed, and cannot be rolled back: ${describeError(error)}. Next: jangada compose -p ${name} rollback`
    return clearUpdateTransaction(project, [report('alarm', result)])
  }
}
