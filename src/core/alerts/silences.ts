/**
 * Decides which silences are in force, and which problems they cover. A silence stores the time that it has left, and
 * the leader counts that down on its monotonic clock. So no wall clock can end or prolong a silence.
 */
import { rebootMsMax } from '../../base/machines/status.ts'
import { serviceOf } from '../../base/units/services.ts'
import type { SilenceRecord } from '../records/schemas/alert.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { Problem } from './rule.ts'

/** How long a drain silences its machine. */
export const drainSilenceMs = 3_600_000
/** Nobody may be watching an upgrade, so its drains only leave time for a reboot. */
const upgradeSilenceMs = rebootMsMax
/** The leader stores the time left this often. A new leader prolongs a silence by up to this time, plus the election. */
const saveEveryMs = 30_000

export interface CountdownInput {
  readonly stored: readonly SilenceRecord[]
  readonly machines: readonly MachineRecord[]
  /** `endsMs` of the previous countdown in this leader term. */
  readonly endsMs: ReadonlyMap<string, number>
  readonly electedMs: number
  /** Monotonic, like `electedMs`. */
  readonly nowMs: number
  readonly wallMs: number
}

export interface Countdown {
  /** When each silence ends, by id, on the leader's monotonic clock. */
  readonly endsMs: ReadonlyMap<string, number>
  readonly active: readonly SilenceRecord[]
  /** The records to write, by id. Undefined deletes the record. */
  readonly writes: ReadonlyMap<string, SilenceRecord | undefined>
}

export function countDown(input: CountdownInput): Countdown {
  const { nowMs, wallMs } = input
  const stored = new Map(input.stored.map((each) => [each.id, each]))
  const wanted = [
    ...input.stored.filter(({ drain }) => drain === undefined),
    ...input.machines.flatMap((each) => silenceOfDrain(each, stored.get(each.id), wallMs) ?? []),
  ]
  // A new leader saves every step at first. Otherwise a series of short terms would never end a silence.
  const unsavedMaxMs = nowMs - input.electedMs < 2 * saveEveryMs ? 1 : saveEveryMs
  const endsMs = new Map<string, number>()
  const active: SilenceRecord[] = []
  const writes: Map<string, SilenceRecord | undefined> = new Map(
    stored.keys().map((id) => [id, undefined]),
  )
  for (const silence of wanted) {
    const { id } = silence
    const before = stored.get(id)
    const knownEndMs = silence === before ? input.endsMs.get(id) : undefined
    const endMs = Math.min(knownEndMs ?? Infinity, nowMs + silence.leftMs)
    const leftMs = Math.max(0, Math.round(endMs - nowMs))
    if (leftMs === 0 && silence.drain === undefined) continue
    endsMs.set(id, endMs)
    if (leftMs > 0) active.push(silence)
    const isWorthSaving = leftMs < silence.leftMs - (leftMs === 0 ? 0 : unsavedMaxMs)
    if (silence !== before || isWorthSaving) writes.set(id, { ...silence, leftMs })
    else writes.delete(id)
  }
  return { endsMs, active, writes }
}

/**
 * The silence begins with the drain, and begins again when the machine is first switched off, which may be much later.
 * Further losses do not prolong it. Returns `stored` itself if nothing has changed.
 */
function silenceOfDrain(
  { id, name, status, drain }: MachineRecord,
  stored: SilenceRecord | undefined,
  wallMs: number,
): SilenceRecord | undefined {
  if (drain === undefined || status === 'left') return undefined
  const state = { sinceMs: drain.sinceMs, wasLost: status === 'lost' }
  if (stored?.drain?.sinceMs === state.sinceMs && (stored.drain.wasLost || !state.wasLost))
    return stored
  const reason = `${name} is drained${drain.byUpgrade ? ' for a reboot' : ''}`
  const leftMs = drain.byUpgrade ? upgradeSilenceMs : drainSilenceMs
  return { v: 1, id, machine: { id, name }, reason, createdMs: wallMs, leftMs, drain: state }
}

/**
 * Returns a function that finds a silence for a problem of `rule`. A problem that several machines cause together is
 * silenced only if each of them is: the silence of one machine must not hide the loss of a second one.
 */
export function silenceFinder(
  active: readonly SilenceRecord[],
  rule: string,
  projectOf: (service: string) => string | undefined,
): (problem: Problem) => string | undefined {
  const byMachine = Map.groupBy(
    active.filter((each) => (each.rule ?? rule) === rule),
    ({ machine }) => machine?.id,
  )
  return ({ unit = '', machine, causedBy = machine === undefined ? [] : [machine.id] }) => {
    const matches = (silence: SilenceRecord): boolean =>
      [undefined, unit, serviceOf(unit)].includes(silence.unit) &&
      (silence.project === undefined || silence.project === projectOf(serviceOf(unit)))
    const find = (id: string | undefined) => byMachine.get(id)?.find(matches)?.id
    return find(undefined) ?? (causedBy.every(find) ? find(causedBy[0]) : undefined)
  }
}
