/**
 * Crash loops. A unit that keeps failing on one machine is retried on another machine, after a longer
 * pause each time. After too many failures it hits the start limit and waits for an operator. A unit that is
 * only waiting for its image, or for a working machine, never hits the start limit, because registries and machines recover.
 */
import type { MachineId } from '../../../base/ids.ts'
import type { CrashRecord } from '../../records/schemas/unit.ts'
import type { Crashes } from '../types.ts'
import type { Constraint } from './constraint.ts'

export const crashLoop: Constraint<{ readonly kind: 'crashPause' | 'startLimitHit' }> = {
  enforced: 'atPlacement',
  titles: { crashPause: 'crash loop', startLimitHit: 'start limit hit' },
  findObstacle({ crashes }) {
    if (crashes === undefined || crashes.hold === 'none') return undefined
    return { kind: crashes.hold === 'pause' ? 'crashPause' : 'startLimitHit' }
  },
  describe: ({ kind }) =>
    kind === 'crashPause'
      ? 'crash loop: it failed repeatedly, and starts again after a pause'
      : 'start limit hit: it failed repeatedly on several machines',
  remedy: ({ kind }, { unit }) =>
    kind === 'startLimitHit'
      ? `jangada logs ${unit} shows why it failed, and jangada start ${unit} tries again`
      : undefined,
  isTemporary: ({ kind }) => kind === 'crashPause',
  findViolation: ({ crashes }) =>
    crashes === undefined || crashes.hold === 'none' ? undefined : 'it is in a crash loop',
}

/** Failures older than this are ignored. */
export const failureWindowMs = 3_600_000
/**
 * The number of recent failures at which a unit hits the start limit. Each failure is one placement that ended in a
 * crash loop on its machine.
 */
export const placementsUntilStartLimit = 8
const pauseMsMin = 5000
const pauseMsMax = 300_000

export interface Crash {
  readonly machine: MachineId
  readonly hash: string
  readonly kind: 'run' | 'image'
  readonly isMachineFault?: boolean
  /** The message from the machine. */
  readonly message: string
}

/** The crash record after a unit has failed too often on a machine. */
export function afterCrash(
  unit: string,
  previous: CrashRecord | undefined,
  { machine, hash, kind, isMachineFault, message }: Crash,
  nowMs: number,
): CrashRecord {
  const earlier = previous?.hash === hash ? recentFailures(previous, nowMs) : []
  const failures = [...earlier, { machine, atMs: nowMs }]
  const pauseMs = Math.min(pauseMsMax, pauseMsMin * 2 ** (failures.length - 1))
  return {
    v: 1,
    unit,
    hash,
    failures: failures.slice(-placementsUntilStartLimit),
    untilMs: nowMs + pauseMs,
    startLimitHit:
      kind === 'run' && !isMachineFault && failures.length >= placementsUntilStartLimit,
    ...(isMachineFault && { isMachineFault }),
    message,
  }
}

/**
 * The failures that still count. A failure with a time in the future was written by a leader whose clock was
 * ahead. That failure is ignored, because it would otherwise count for too long.
 */
const recentFailures = ({ failures }: CrashRecord, nowMs: number): CrashRecord['failures'] =>
  failures.filter(({ atMs }) => atMs <= nowMs && nowMs - atMs < failureWindowMs)

/**
 * The time until the unit is tried again; 0 if there is no pause, or if the unit has hit the start limit. If more than
 * `pauseMsMax` remains, the record was written by a leader whose clock was ahead, and the pause is ignored.
 */
export function backoffLeftMs({ untilMs, startLimitHit }: CrashRecord, nowMs: number): number {
  const leftMs = untilMs - nowMs
  return startLimitHit || leftMs <= 0 || leftMs > pauseMsMax ? 0 : leftMs
}

/**
 * Whether the record has no recent failure and no pause left. This ignores `startLimitHit`, which the caller must check
 * too.
 */
export const isObsolete = (record: CrashRecord, nowMs: number): boolean =>
  backoffLeftMs(record, nowMs) === 0 && recentFailures(record, nowMs).length === 0

/** Undefined if the record no longer affects the placement of the unit. */
export function crashesOf(
  record: CrashRecord | undefined,
  hash: string,
  nowMs: number,
): Crashes | undefined {
  if (record === undefined || record.hash !== hash) return undefined
  let hold: Crashes['hold'] = 'none'
  if (record.startLimitHit) hold = 'startLimitHit'
  else if (backoffLeftMs(record, nowMs) > 0) hold = 'pause'
  const failedOn = new Map<MachineId, number>()
  for (const { machine } of recentFailures(record, nowMs)) {
    failedOn.set(machine as MachineId, (failedOn.get(machine as MachineId) ?? 0) + 1)
  }
  return hold === 'none' && failedOn.size === 0 ? undefined : { hold, failedOn }
}
