/** The keys of `[X-Fleet]` that ask for standby copies of a unit's named volumes. */
import { isHostPathsVolume, type Needs } from '../../../base/units/resources.ts'
import {
  copiesMax,
  defaultCopyIntervalMs,
  defaultFailover,
  defaultMaxLossMs,
  isPolicyTime,
  lossMarginMs,
} from '../../../base/units/volume-policy.ts'
import type { Report } from '../syntax/diagnostics.ts'
import { parseTimeSpan } from '../syntax/time-span.ts'
import type { ContainerUnitSpec, LocatedOption } from '../types.ts'
import { valuesOfKey } from './service.ts'

/** Each of them implies `Fencing=stop`. */
export const failoverKeys = ['VolumeFailoverAfter', 'VolumeFailoverMaxLoss']
export const volumePolicyKeys = ['VolumeCopies', 'VolumeCopyInterval', ...failoverKeys]

export function readVolumePolicy(
  options: readonly LocatedOption[],
  { volumes = [] }: Needs,
  isGlobal: boolean,
  report: Report,
): Pick<ContainerUnitSpec, 'volumePolicy'> {
  const given = volumePolicyKeys.map((key) => valuesOfKey(options, 'X-Fleet', key).at(-1))
  const [count, interval, after, maxLoss] = given
  const first = given.find((option) => option !== undefined)
  if (first === undefined) return {}
  const timeOf = (option: LocatedOption | undefined, defaultMs: number): number => {
    if (option === undefined) return defaultMs
    const ms = parseTimeSpan(option.value) ?? 0
    if (!isPolicyTime(ms))
      report(option.line, `${option.name}=${option.value}: expected a time from 1s to 7d`)
    return ms
  }
  const copies = Number(count?.value ?? 2)
  if (!Number.isInteger(copies) || copies < 1 || copies > copiesMax)
    report(first.line, `VolumeCopies=${count?.value}: expected a number from 1 to ${copiesMax}`)
  if (isGlobal)
    report(
      first.line,
      `${first.name}= cannot be used with Global: each machine has its own volumes`,
    )
  else if (volumes.every(isHostPathsVolume))
    report(first.line, `${first.name}= needs a named volume that is on one machine: -v NAME:PATH`)
  const intervalMs = timeOf(interval, defaultCopyIntervalMs)
  const asked = maxLoss ?? after
  if (asked === undefined) return { volumePolicy: { copies, intervalMs } }
  const afterMs = timeOf(after, defaultFailover.afterMs)
  const maxLossMs = timeOf(maxLoss, defaultMaxLossMs(intervalMs))
  if (copies < 2) report(asked.line, `${asked.name}= needs VolumeCopies=2 or more`)
  if (maxLossMs < intervalMs + lossMarginMs)
    report(asked.line, 'VolumeFailoverMaxLoss= must be at least 5s above VolumeCopyInterval=')
  return { volumePolicy: { copies, intervalMs, failover: { afterMs, maxLossMs } } }
}
