/** The histories of projects and of other services. A rollback adds an entry that points to earlier revisions. */
import { isStuck } from '../../base/units/services.ts'
import { JangadaError } from '../../base/errors.ts'
import type { HistoryEntry, Outcome, Service, ServiceStatus } from '../records/schemas/service.ts'

/** A service, and the revision that an entry gave it. */
export interface Progress {
  readonly revision: string
  readonly record: Service | undefined
  /** The store revision of `record`. */
  readonly observed: number
  readonly status: ServiceStatus | undefined
}

/** Grows with each entry of the history that changes the service. */
export const deploymentOf = (service: Service | undefined): number =>
  (service?.kind === 'named' ? service.history.at(-1)?.number : service?.deployments) ?? 0

/** The outcome of the current entry. Once a service has been ready with the entry, it has succeeded for good. */
export function outcomeOf(services: readonly Progress[]): Outcome {
  const open = services
    .filter(
      ({ revision, record, status }) =>
        status?.stable !== revision || status.finished !== deploymentOf(record),
    )
    .map(({ status, observed }) => (status?.observed === observed ? status : undefined))
  const failed = open.find((status) => status !== undefined && isStuck(status))
  const { unit, reason } = failed?.waitsFor ?? {}
  if (failed !== undefined) return { kind: 'failed', reason: `${unit}: ${reason}`.slice(0, 1024) }
  const isIdle = open.every((status) => status?.phase === 'stopped')
  return { kind: isIdle && open.length < services.length ? 'succeeded' : 'unfinished' }
}

const lastSucceeded = <Entry extends HistoryEntry>(history: readonly Entry[]): Entry | undefined =>
  history.findLast(({ outcome }) => outcome?.kind === 'succeeded')

/**
 * Returns the history with `entry` at its end, and with the outcome of the entry before it. The newest entry that has
 * succeeded stays, so that failed attempts cannot displace the one to go back to.
 */
export function withEntry<Entry extends HistoryEntry>(
  history: readonly Entry[],
  entry: Entry,
  previousOutcome: Outcome,
  length: number,
): Entry[] {
  const { failure } = entry
  const outcome: Outcome = failure
    ? { kind: 'failed', reason: `${failure.unit}: ${failure.reason}`.slice(0, 1024) }
    : previousOutcome
  const earlier = history.map((each) => (each === history.at(-1) ? { ...each, outcome } : each))
  const working = lastSucceeded(earlier)
  const dropped = earlier.length < length ? undefined : earlier.find((each) => each !== working)
  return [...earlier.filter((each) => each !== dropped), entry]
}

export interface RollbackRequest {
  /** The number of the entry to restore. The default is the previous one, which must not have failed if another has succeeded. */
  readonly to?: number
  /** The request is refused unless this is the number of the current entry. */
  readonly basedOn?: number
}

/** `what` and `command` are for messages. Throws JGD_CONFLICT or JGD_NOT_FOUND. */
export function chooseEntry<Entry extends HistoryEntry>(
  history: readonly Entry[],
  { to, basedOn }: RollbackRequest,
  { what, command }: { readonly what: string; readonly command: (verb: string) => string },
): Entry {
  const { number: current = 0, cause, restores } = history.at(-1) ?? {}
  const hint = `to list the revisions: ${command('history')}`
  if (basedOn !== undefined && basedOn !== current)
    throw new JangadaError('JGD_CONFLICT', `somebody else has changed ${what} meanwhile`, { hint })
  const working = lastSucceeded(history)
  /** Undefined unless the entry has failed, and another one has succeeded. */
  const hintAgainst = (number: number | undefined): string | undefined => {
    const outcome = history.find((each) => each.number === number)?.outcome
    if (outcome?.kind !== 'failed' || working === undefined) return undefined
    return `to restore the last revision that has succeeded: ${command('rollback')} --to ${working.number}`
  }
  if (to === undefined && cause === 'automatic-rollback') {
    const message = `revision ${current - 1} of ${what} has failed, and the cluster has already rolled it back`
    throw new JangadaError('JGD_CONFLICT', message, {
      hint:
        hintAgainst(restores) ?? `to restore a revision anyway: ${command('rollback')} --to NUMBER`,
    })
  }
  // Rollbacks would alternate between two failed entries. The caller chooses, because a longer step also undoes
  // the changes of other services that have worked.
  const better = to === undefined ? hintAgainst(current - 1) : undefined
  if (better !== undefined) {
    const message = `a rollback of ${what} would restore revision ${current - 1}, which has failed`
    throw new JangadaError('JGD_CONFLICT', message, { hint: better })
  }
  const entry = history.find(({ number }) => number === (to ?? current - 1))
  if (entry !== undefined) return entry
  const missing = to === undefined ? 'earlier revision' : `revision ${to}`
  throw new JangadaError('JGD_NOT_FOUND', `${what} has no ${missing}`, { hint })
}

/** The most frequent item. In a tie, the first wins. */
export function mostCommon<T>(items: readonly T[]): T | undefined {
  const groups = [...Map.groupBy(items, (item) => item)]
  return groups.toSorted(([, a], [, b]) => b.length - a.length)[0]?.[0]
}
