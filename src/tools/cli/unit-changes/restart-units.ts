/**
 * Restarts a running or ended unit: requests a stop, waits until the agent confirms it, and launches the unit again.
 */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type { CliEnvironment } from '../environment.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import type { Line } from '../output-filter.ts'
import { hasEnded } from '../units/unit-row.ts'
import { type ChangedUnits, requestState } from './change-units.ts'
import type { WaitArguments } from './options.ts'
import { type CheckOutcome, stopOutcome } from './outcomes.ts'
import { waitForUnits } from './wait-for-units.ts'

const attemptsMax = 10
const attemptPauseMs = 1000

/** The unit was launched and has failed or ended, and nothing will start it automatically. */
const needsManualStart = (row: UnitRow): boolean =>
  row.desired === 'launched' &&
  (row.machine !== null || row.ended === true) &&
  (row.active === 'failed' || hasEnded(row))

/** Like `stopOutcome`, but also waits until the machine no longer reports the unit as failed or ended. */
const fullStopOutcome: CheckOutcome = (rows, unchangedMs, name) => {
  const isReported = rows.some(
    (row) => row.machine !== null && (row.active === 'failed' || hasEnded(row)),
  )
  return isReported ? undefined : stopOutcome(rows, unchangedMs, name)
}

/** The units in `names` that are already launched and have failed or ended. */
export async function endedUnits(
  node: NodeClient,
  names: readonly string[],
): Promise<ReadonlySet<string>> {
  const { units } = await node.listUnits()
  const rows = Map.groupBy(units, ({ name }) => name)
  return new Set(names.filter((name) => rows.get(name)?.every(needsManualStart) === true))
}

/** Restarts each submitted unit that had already failed or ended, unless its file has changed. */
export async function restartEndedUnits(
  args: WaitArguments,
  node: NodeClient,
  { done }: ChangedUnits,
  ended: ReadonlySet<string>,
): Promise<void> {
  for (const { name, created, replaced, isGlobal } of done) {
    if (!ended.has(name) || created || replaced || isGlobal) continue
    if (!args.json) args.environment.stderr(`${name} had ended and is started again\n`)
    await stopAndLaunch(args, node, name)
  }
}

/**
 * Stops a unit and launches it again. `hasStopped` is false if the stop was not confirmed; then `output` says
 * why.
 */
export async function stopAndLaunch(
  args: WaitArguments,
  node: NodeClient,
  name: string,
): Promise<{ readonly hasStopped: boolean; readonly output: readonly Line[] }> {
  const { environment } = args
  // Ctrl-C ends the wait, but must not leave the unit stopped. The requests therefore use a signal that never aborts.
  const { signal } = new AbortController()
  const uninterruptedNode = openNode({ ...args, environment: { ...environment, signal } })
  let hasStopped = false
  let output: readonly Line[] = []
  try {
    await requestState(uninterruptedNode, name, 'loaded')
    const keepLines = (lines: string | readonly Line[]): void => {
      output = typeof lines === 'string' ? [lines.trimEnd()] : lines
    }
    const quietArgs = {
      ...args,
      environment: { ...environment, printLines: keepLines },
    }
    const result = await waitForUnits(quietArgs, node, {
      names: [name],
      checkOutcome: fullStopOutcome,
    })
    hasStopped = result === 'succeeded'
  } finally {
    // Launch the unit again in every case, even if no agent confirmed the stop.
    await startWithRetries(environment, { what: name, command: `jangada start ${name}` }, () =>
      requestState(uninterruptedNode, name, 'launched'),
    )
  }
  return { hasStopped, output }
}

/**
 * Calls `start`, the second half of a restart, and retries if it fails. After the last attempt it throws an error with
 * the `command` to run by hand.
 */
export async function startWithRetries<T>(
  { sleep }: Pick<CliEnvironment, 'sleep'>,
  { what, command }: { readonly what: string; readonly command: string },
  start: () => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await start()
    } catch (error) {
      if (!isJangadaError(error)) throw error
      if (attempt === attemptsMax) {
        // Another command may have removed the project or the unit. `command` would then fail too.
        const isGone = error.code === 'JGD_NOT_FOUND' || error.code === 'JGD_UNIT_UNKNOWN'
        throw new JangadaError(
          error.code,
          `${what} may be stopped, and was not started again: ${error.message}`,
          {
            hint: isGone
              ? (error.hint ?? 'jangada units')
              : `when the cluster answers again: ${command}`,
          },
        )
      }
      await sleep(attemptPauseMs, { ignoresInterrupt: true })
    }
  }
}
