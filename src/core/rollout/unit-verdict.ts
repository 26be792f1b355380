/** Judges one launched unit on one machine, so that a client that waits for named units judges nothing itself. */
import { hasEnded } from '../../base/units/sub-state.ts'
import { waitsForOperator } from '../../base/units/waiting-messages.ts'

export const unitVerdicts = [
  'progressing',
  'launched',
  'ended',
  'failed',
  'blocked',
  'paused',
] as const

export interface UnitVerdict {
  readonly kind: (typeof unitVerdicts)[number]
  readonly reason: string
  readonly afterMs?: number
}

/** An agent acts on a request within this time. Until then, it may report the state from before the request. */
const agentMs = 5000

interface Row {
  readonly machine: string | null
  readonly active: string
  readonly sub: string
  readonly message: string
  readonly health?: string
  readonly containerId?: string
  readonly ended?: true
}

export interface UnitFacts {
  /** The machine does not have the wanted version yet, or the cluster may still roll that version back. */
  readonly isPending: boolean
  /** The container has replaced another one in a rolling update, and has not proved itself yet. */
  readonly isInTurn: boolean
  /** Why the unit's update has paused, if it has. */
  readonly pause: string | undefined
}

export function unitVerdictOf(row: Row, { isPending, isInTurn, pause }: UnitFacts): UnitVerdict {
  const { active, sub, health = 'healthy', message: reason } = row
  const waiting: UnitVerdict =
    pause === undefined ? { kind: 'progressing', reason: '' } : { kind: 'paused', reason: pause }
  if (isPending) return waiting
  // As in fleet, a first start waits for no health check.
  if (active === 'active')
    return isInTurn && health !== 'healthy' ? waiting : { kind: 'launched', reason: '' }
  if (active === 'failed') return { kind: 'failed', reason }
  if (hasEnded(row)) return { kind: 'ended', reason }
  if (waitsForOperator(reason)) return { kind: 'blocked', reason, afterMs: agentMs }
  const isIdle = row.machine !== null && active === 'inactive' && sub === 'dead'
  return isIdle ? { kind: 'ended', reason, afterMs: agentMs } : waiting
}
