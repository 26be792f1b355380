/**
 * Runs on the leader. It monitors the updates of Compose projects that have `failure_action: rollback`, and deploys the
 * previous revision when an update fails. The update is stored in the project's record.
 */
import { describeError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/text.ts'
import { projectRevisions, projects } from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { Stored } from '../../../core/records/record.ts'
import { textMax } from '../../../core/records/fields.ts'
import type { Operation } from '../../../core/store/types.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { ControllerContext, LeaderTerm } from '../../leader/context.ts'
import { type MonitoredUpdate, monitorUpdates } from '../../leader/units/update-monitors.ts'
import { isRollbackRefusal } from '../units/revisions/rollback.ts'
import { decideDeployment } from './deployment.ts'
import { parseServiceFiles } from './service-files.ts'

type Project = Stored<ProjectRecord>

export function startProjectRollbacks(context: ControllerContext, leaderTerm: LeaderTerm): void {
  monitorUpdates(context, leaderTerm, projects, (all) =>
    all.flatMap((project) => updateOf(context, project) ?? []),
  )
}

function updateOf(context: ControllerContext, project: Project): MonitoredUpdate | undefined {
  const { update } = project.value
  if (update === undefined) return undefined
  const runningUnits = new Set(update.runningUnits)
  return {
    id: `${project.value.name}/${project.modRevision}`,
    monitorMs: update.monitorMs,
    units: update.units.map((name) => ({ name, wasRunning: runningUnits.has(name) })),
    async decide(outcome) {
      if (outcome.kind === 'running') return []
      if (outcome.kind === 'failed') {
        const failure = `${outcome.unit} has failed: ${outcome.reason}`
        return [await buildRollbackTransaction(context, project, failure)]
      }
      const events = outcome.kind === 'stalled' ? [stalledEvent(context, project)] : []
      return [clearUpdateTransaction(project, events)]
    },
  }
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

/** The rollback has the permissions of the user who deployed the update. Stopped services stay stopped. */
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
      files: await parseServiceFiles(context.clock, name, earlier.value.services),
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
    if (!isRollbackRefusal(error)) throw error
    const result = `has failed, and cannot be rolled back: ${describeError(error)}. Next: jangada compose -p ${name} rollback`
    return clearUpdateTransaction(project, [report('alarm', result)])
  }
}
