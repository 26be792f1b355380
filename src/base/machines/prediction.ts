/** The answer of `core/what-if`, and its sentences for the CLI and the dashboard. */
import { assertNever } from '../assert.ts'
import { listNames } from '../text/text.ts'

/** Why a container does not come back. */
export interface Cause {
  readonly reason: string
  readonly hint?: string
  /** The cluster is about to remove the cause. */
  readonly isPending?: boolean
}

export interface ServiceOutcome extends Partial<Cause> {
  readonly service: string
  readonly outcome: 'serves' | 'restarts' | 'moves' | 'fails-over' | 'down'
  readonly containers: number
  readonly stopped: number
  readonly replaced: number
  /** The names of the machines that get the replacements. */
  readonly to: readonly string[]
  /** Until the last replacement is placed. */
  readonly afterMs?: number
  readonly lossMs?: number
  /** A service that stays down, and on which this one depends, directly or through others. */
  readonly lacks?: string
  /** Likewise, the service that is away for the longest time, but comes back. */
  readonly awaits?: string
  readonly brokenPromise?: 'failover' | 'replicas' | 'host-name'
}

export interface Prediction {
  readonly survives: boolean
  readonly keepsQuorum: boolean
  /** Only those that the loss affects. */
  readonly services: readonly ServiceOutcome[]
  /** Those that lose their holder, with the name of the next one. */
  readonly addresses: readonly { readonly address: string; readonly to?: string }[]
  /** The names of the machines that are off, and would be woken. */
  readonly woken: readonly string[]
}

export const fails = ({ outcome, brokenPromise }: ServiceOutcome): boolean =>
  outcome === 'down' || brokenPromise !== undefined

export function describeCluster({
  services,
  keepsQuorum,
  addresses,
  woken,
}: Omit<Prediction, 'survives'>): string {
  return [
    ...(services.length === 0 ? ['No service is affected.'] : []),
    keepsQuorum ? 'The quorum holds.' : 'The quorum is lost.',
    ...addresses.map(({ address, to }) =>
      to === undefined ? `No machine takes ${address}.` : `${address} moves to ${to}.`,
    ),
    ...(woken.length > 0 ? [`${listNames(woken)} must boot first.`] : []),
  ].join(' ')
}

export function describeService(service: ServiceOutcome): string {
  const { outcome, containers, stopped, replaced, reason, hint, lacks, awaits } = service
  const parts = [describeOutcome(service)]
  if (outcome !== 'down' && stopped > replaced)
    parts.push(`loses ${stopped - replaced} of ${containers} containers: ${reason}`)
  if (lacks !== undefined) parts.push(`depends on ${lacks}, which stays down`)
  else if (awaits !== undefined) parts.push(`must do without ${awaits} until that is back`)
  return parts.join('; ') + (hint === undefined ? '' : `. Next: ${hint}`)
}

function describeOutcome(service: ServiceOutcome): string {
  const { outcome, containers, replaced, to, afterMs, lossMs, reason, lacks, awaits } = service
  const loss =
    lossMs === undefined ? '' : `, and loses at most ${Math.ceil(lossMs / 1000)} s of writes`
  // A drain has no fixed times, and they decide which machine gets a unit.
  const arrival =
    afterMs === undefined
      ? 'another machine'
      : `${listNames(to)} after ${Math.round(afterMs / 1000)} s${loss}`
  switch (outcome) {
    case 'serves': {
      const keeps = (lacks ?? awaits) === undefined ? 'keeps serving' : 'keeps running'
      if (replaced === 0) return keeps
      return `${keeps}; replaces ${replaced} of ${containers} containers on ${arrival}`
    }
    case 'restarts':
      return `starts on ${arrival}`
    case 'moves':
      return 'stops while its volumes move to another machine'
    case 'fails-over':
      return `fails over to ${arrival}`
    case 'down':
      return `stays down: ${reason}`
    default:
      return assertNever(outcome)
  }
}
