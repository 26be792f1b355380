/**
 * Runs on the leader. It watches the updates of projects with `failure_action: rollback`, and deploys the previous
 * revision when an update fails. The project's record says what to watch, so the next leader continues, and no client
 * has to wait.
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
import type { ProjectRecord } from '../../../core/records/project-schemas.ts'
import type { Stored } from '../../../core/records/record.ts'
import { textMax } from '../../../core/records/fields.ts'
import type { UnitStateRecord } from '../../../core/records/unit-schemas.ts'
import { type UpdatedUnit, UpdateWatch } from '../../../core/rollout/update-watch.ts'
import type { Operation } from '../../../core/store/types.ts'
import { sleep } from '../../../ports/clock.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { type ControllerContext, type LeaderTerm, viewOf } from '../../leader/context.ts'
import { decideDeployment } from './deployment.ts'

const checkEveryMs = 200

type Project = Stored<ProjectRecord>
type Update = NonNullable<ProjectRecord['update']>

export function startAutomaticRollbacks(context: ControllerContext, leaderTerm: LeaderTerm): void {
  /** The running watches, by the `modRevision` of the project's record. */
  const watches = new Map<number, AbortController>()
  const view = viewOf(context, projects, leaderTerm, () => {
    const current = new Map(view.items.values().map((each) => [each.modRevision as number, each]))
    for (const [revision, stop] of watches) {
      if (current.has(revision)) continue
      stop.abort()
      watches.delete(revision)
    }
    for (const [revision, project] of current) {
      const { update } = project.value
      if (update === undefined || watches.has(revision)) continue
      const stop = new AbortController()
      watches.set(revision, stop)
      const signal = AbortSignal.any([stop.signal, leaderTerm.signal])
      void watchUpdate(context, { ...leaderTerm, signal }, project, update)
    }
  })
}

/** Runs until the project's record changes. The watch's own final write is such a change. Never rejects. */
async function watchUpdate(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  project: Project,
  update: Update,
): Promise<void> {
  const { store, clock, log } = context
  const { signal, term } = leaderTerm
  const read: typeof states.read = (item) =>
    update.units.includes(states.partsOf(item.key)[1]) ? states.read(item) : undefined
  const view = viewOf(context, { ...states, read }, leaderTerm, () => undefined)
  const watch = new UpdateWatch(update.monitorMs)
  while (!signal.aborted) {
    await sleep(clock, checkEveryMs, signal)
    try {
      const outcome = watch.observe(
        await readUnits(context, update, view.values),
        clock.monotonicMs(),
      )
      if (outcome.kind === 'running' || signal.aborted) continue
      const { compare, then } =
        outcome.kind === 'failed'
          ? await decideRollback(context, project, `${outcome.unit} has failed: ${outcome.reason}`)
          : endOfWatch(project, outcome.kind === 'stalled' ? [stalledEvent(context, project)] : [])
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
  const alive: UnitStateRecord[] = []
  for (const state of allStates) {
    // Any machine can report a state for any unit, so only the machines that run the unit count.
    const isPlaced =
      (await readLocalRecord(store, placements, state.machine, state.unit)) !== undefined
    const machine = isPlaced ? await readLocalRecord(store, machines, state.machine) : undefined
    if (machine?.value.status === 'ready') alive.push(state)
  }
  const byUnit = Map.groupBy(alive, ({ unit }) => unit)
  const found: UpdatedUnit[] = []
  for (const name of update.units) {
    const { desired, hash = '' } = (await readLocalRecord(store, units, name))?.value ?? {}
    if (desired === 'launched') found.push({ name, hash, states: byUnit.get(name) ?? [] })
  }
  return found
}

const stalledEvent = (context: ControllerContext, { value: { name } }: Project): Operation =>
  putEvent(context, {
    kind: 'project.update-stalled',
    severity: 'warning',
    message: `the update of the project ${name} makes no progress, and is no longer rolled back automatically. Next: jangada compose -p ${name} ps`,
  })

function endOfWatch(project: Project, events: readonly Operation[] = []) {
  const { update: _update, ...record } = project.value
  return {
    compare: [unchanged(project.key, project)],
    then: [projects.put(record, record.name), ...events],
  }
}

/** The rollback has the permissions of the user who has deployed the update. Stopped services stay stopped. */
async function decideRollback(context: ControllerContext, project: Project, failure: string) {
  const { name, revisions, update } = project.value
  const [to = 0, from = 0] = revisions.slice(-2).map(({ number }) => number)
  const earlier = await readLocalRecord(context.store, projectRevisions, name, String(to))
  const permissions = {
    isPrivileged: update?.isPrivileged === true,
    mayUseHostUnits: false,
    limits: undefined,
    isMonitor: false,
  }
  const report = (severity: 'warning' | 'alarm', result: string) => {
    const message = `revision ${from} of the project ${name} ${result}`
    return putEvent(context, {
      kind: 'project.rolled-back',
      severity,
      message,
      units: update?.units ?? [],
    })
  }
  try {
    if (earlier === undefined) return endOfWatch(project)
    const rollbackCause = cutText(failure, textMax)
    const deployment = {
      project: name,
      services: earlier.value.services,
      start: [],
      basedOn: from,
      rollbackCause,
    }
    const { compare, then } = await decideDeployment({ ...context, permissions }, deployment)
    return {
      compare,
      then: [...then, report('warning', `was rolled back to revision ${to}, because ${failure}`)],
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
    return endOfWatch(project, [report('alarm', result)])
  }
}
