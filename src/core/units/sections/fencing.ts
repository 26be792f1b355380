/** The keys of `[X-Fleet]` that state what happens to a unit when its machine is partitioned from the cluster. */
import {
  defaultFencingTimeoutMs,
  fencingTimeoutFault,
  timesForFailover,
} from '../../../base/units/fencing-times.ts'
import type { Report } from '../syntax/diagnostics.ts'
import { valuesOfKey } from './service.ts'
import { parseTimeSpan } from '../syntax/time-span.ts'
import type { ContainerUnitSpec, LocatedOption } from '../types.ts'
import type { PlacementRules } from '../../../base/units/placement-rules.ts'
import { failoverKeys } from './volume-policy.ts'
import { valueFault } from '../syntax/faults.ts'

export type FencingRules = Pick<PlacementRules, 'fencing' | 'fencingTimeoutMs' | 'fencingGraceMs'>

export const fencingKeys: readonly string[] = ['Fencing', 'FencingTimeout', 'FencingGrace']

/**
 * The limit for `FencingGrace=`, the time from SIGTERM to SIGKILL. It is limited because failover must wait until the
 * grace period is over.
 */
const graceMsMax = 60_000

export function readFencing(
  options: readonly LocatedOption[],
  { global }: Pick<PlacementRules, 'global'>,
  report: Report,
): FencingRules {
  const last = (key: string): LocatedOption | undefined =>
    valuesOfKey(options, 'X-Fleet', key).at(-1)
  const fencing = last('Fencing')
  const failsOver = failoverKeys.some((key) => last(key) !== undefined)
  const isStop = fencing?.value === 'stop' || failsOver
  if (
    fencing !== undefined &&
    fencing.value !== 'stop' &&
    (fencing.value !== 'keep' || failsOver)
  ) {
    const expected = failsOver ? 'stop, because its volumes fail over' : 'keep or stop'
    report(fencing.line, valueFault('Fencing', `${fencing.value}: expected ${expected}`))
  }
  if (fencing !== undefined && isStop && global) {
    report(
      fencing.line,
      valueFault('Fencing', 'stop cannot be used with Global: that unit runs on every machine'),
    )
  }
  const grace = last('FencingGrace')
  const graceMs = grace === undefined ? 0 : parseTimeSpan(grace.value)
  if (grace !== undefined && (graceMs === undefined || graceMs > graceMsMax)) {
    report(
      grace.line,
      valueFault(
        'FencingGrace',
        `${grace.value}: expected a time of at most ${graceMsMax / 1000} s`,
      ),
    )
  }
  const fencingTimeoutMs = readTimeout(last('FencingTimeout'), failsOver, report)
  return {
    fencing: isStop ? 'stop' : 'keep',
    fencingTimeoutMs,
    fencingGraceMs: Math.round(graceMs ?? 0),
  }
}

function readTimeout(
  option: LocatedOption | undefined,
  failsOver: boolean,
  report: Report,
): number {
  if (option === undefined) return defaultFencingTimeoutMs
  const refuse = (reason: string): void =>
    report(option.line, valueFault(option.name, `${option.value}: ${reason}`))
  const timeoutMs = Math.round(parseTimeSpan(option.value) ?? 0)
  const fault = fencingTimeoutFault(timeoutMs)
  if (failsOver) refuse('the time follows from VolumeFailoverAfter=. Remove the line')
  else if (fault !== undefined) refuse(fault)
  return timeoutMs
}

/** Replaces the times of `readFencing` if the unit's volumes fail over. */
export function failoverFencing(
  options: readonly LocatedOption[],
  {
    placement,
    volumePolicy,
    timeoutStopMs,
  }: Pick<ContainerUnitSpec, 'placement' | 'volumePolicy' | 'timeoutStopMs'>,
): Partial<FencingRules> {
  if (volumePolicy?.failover === undefined) return {}
  const { intervalMs, failover } = volumePolicy
  const hasGrace = valuesOfKey(options, 'X-Fleet', 'FencingGrace').length > 0
  const { timeoutMs, graceMs } = timesForFailover(
    { intervalMs, failover },
    {
      graceMs: hasGrace ? placement.fencingGraceMs : undefined,
      stopTimeoutMs: timeoutStopMs ?? Infinity,
    },
  )
  return { fencingTimeoutMs: timeoutMs, fencingGraceMs: graceMs }
}
