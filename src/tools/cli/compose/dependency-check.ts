/** Makes `compose run` stop waiting when a dependency of its container has failed, as Docker Compose does. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { ProjectRow } from '../../../node/api/projects/response-schemas.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type { CliEnvironment } from '../environment.ts'
import type { NodeClient } from '../node-client.ts'
import { containerName, statusText } from './ps.ts'
import { outcomeOf } from './wait.ts'

type Row = ProjectRow['units'][number]

/**
 * A failure counts only after it has lasted this long. `run` has just restarted any failed dependencies, and their
 * states may not show that yet.
 */
const failedMsMin = 5000

/** If the unit is waiting for a `DependsOn=` dependency, returns that dependency's name from the status message. */
const awaitedUnit = ({ sub, message }: UnitRow): string | undefined =>
  sub === 'waiting' ? /^waits until (\S+\.service) /.exec(message)?.[1] : undefined

/** Finds a failed or ended unit that `row` is waiting for, directly or through other units. */
function findFailedDependency(row: UnitRow, rows: readonly Row[]): Row | undefined {
  const awaited = rows.find(({ name }) => name === awaitedUnit(row))
  if (awaited === undefined) return undefined
  if (outcomeOf(awaited) === 'failed' || awaited.ended === true) return awaited
  return findFailedDependency(
    awaited,
    rows.filter((each) => each !== awaited),
  )
}

/** Returns a function to call with each state of the waiting unit. That function rejects with JGD_CONFLICT. */
export function dependencyChecker(
  { monotonicMs }: Pick<CliEnvironment, 'monotonicMs'>,
  node: Pick<NodeClient, 'listProjects'>,
  project: string,
): (row: UnitRow) => Promise<void> {
  let notFailedMs = monotonicMs()
  const readRows = async (): Promise<readonly Row[]> => {
    try {
      return (await node.listProjects({ name: project })).projects[0]?.units ?? []
    } catch (error) {
      if (isJangadaError(error, 'JGD_UNREACHABLE')) return []
      throw error
    }
  }
  return async (row) => {
    const failed = findFailedDependency(row, awaitedUnit(row) === undefined ? [] : await readRows())
    if (failed === undefined) notFailedMs = monotonicMs()
    else if (monotonicMs() - notFailedMs >= failedMsMin) {
      const message = `the dependency ${containerName(project, failed.name)} is not ready: ${statusText(failed)}`
      const hint = `jangada compose logs ${failed.service}`
      throw new JangadaError('JGD_CONFLICT', message, { hint })
    }
  }
}
