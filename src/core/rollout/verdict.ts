/** Sums up the statuses of a project's services, so that a client that waits for them judges nothing itself. */
import { isStuck } from '../../base/units/services.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'

export const verdicts = [
  'progressing',
  'ready',
  'failed',
  'no-machine',
  'blocked',
  'stopped',
  'rolled-back',
] as const

export interface Verdict {
  readonly verdict: (typeof verdicts)[number]
  /** The service that is not ready. */
  readonly service?: string
}

type Status = Pick<ServiceStatus, 'phase'> & {
  readonly service: string
  readonly waitsFor?: { readonly kind: string; readonly unit: string }
}

export interface VerdictInput {
  /** All services of the project. */
  readonly services: readonly Status[]
  /** Whether the client waits for the service. */
  readonly isAwaited: (service: string) => boolean
  /** Whether the service has a stopped unit. A service without replicas has none. */
  readonly hasStoppedUnit: (service: string) => boolean
  /** No machine can run the unit that `unplacedUnitOf` names, and none is about to. */
  readonly fitsNowhere: boolean
  readonly isRolledBack: boolean
}

const stuckAt = (
  { services, isAwaited }: Pick<VerdictInput, 'services' | 'isAwaited'>,
  kind: string,
) =>
  services.find((each) => isAwaited(each.service) && isStuck(each) && each.waitsFor?.kind === kind)

const isMoving = ({ phase, waitsFor }: Status): boolean =>
  phase === 'progressing' && waitsFor?.kind !== 'dependency'

/** A unit that has no machine. Undefined while another service may be about to free the capacity. */
export const unplacedUnitOf = (
  input: Pick<VerdictInput, 'services' | 'isAwaited'>,
): string | undefined =>
  input.services.some(isMoving) ? undefined : stuckAt(input, 'machine')?.waitsFor?.unit

/** The cause comes before its effects: a failure before a service that waits for the failed one. */
export function verdictOf(input: VerdictInput): Verdict {
  const awaited = input.services.filter(({ service }) => input.isAwaited(service))
  const unplaced = stuckAt(input, 'machine')
  const candidates = [
    ['failed', stuckAt(input, 'failure')],
    ['no-machine', input.fitsNowhere ? unplaced : undefined],
    ['blocked', stuckAt(input, 'operator') ?? stuckAt(input, 'dependency')],
    ['progressing', unplaced ?? awaited.find(isMoving)],
    ['progressing', awaited.find(({ phase }) => phase === 'progressing')],
    [
      'stopped',
      awaited.find(({ phase, service }) => phase === 'stopped' && input.hasStoppedUnit(service)),
    ],
  ] as const
  for (const [verdict, status] of candidates)
    if (status !== undefined) return { verdict, service: status.service }
  return { verdict: input.isRolledBack ? 'rolled-back' : 'ready' }
}
