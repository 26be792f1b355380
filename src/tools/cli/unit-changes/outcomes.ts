/** Decides when a unit has reached the state that a command waits for. */
import { waitsForOperator } from '../../../base/units/waiting-messages.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'
import { hasEnded, machineOf } from '../units/unit-row.ts'

/**
 * The result of waiting for a unit, or undefined while the wait continues. `rows` are the unit's entries in the unit
 * list (several if it is on several machines), and `unchangedMs` is the time since they last changed.
 */
export type CheckOutcome = (
  rows: readonly UnitRow[],
  unchangedMs: number,
  name: string,
  allRows?: readonly UnitRow[],
) => { readonly ok: boolean; readonly text: string } | undefined

/** If a launched unit is still "dead" this long after its placement, it counts as ended. */
const endedAfterMs = 5000
/**
 * A timer cannot start without its service. If both are loaded together, the service reaches the machine within this
 * time, so "cannot start yet" is reported only afterwards.
 */
const serviceArrivesMs = 5000
/** A machine that was unreachable for only a moment sends heartbeats again within this time. */
const lostForMs = 10_000
/** An agent begins a requested stop within this time. */
const stopBeginsMs = 5000

const mayHaveContainer: ReadonlySet<string> = new Set(['active', 'activating', 'deactivating'])

const destroyedText = (name: string): string => `Unit ${name} was destroyed`

export const launchOutcome: CheckOutcome = (rows, unchangedMs, name) => {
  const row = rows.find(({ active }) => active === 'active') ?? rows[0]
  if (row === undefined) return { ok: false, text: destroyedText(name) }
  const machine = machineOf(row)
  if (row.active === 'active') return { ok: true, text: `Unit ${name} launched on ${machine}` }
  const reason = row.message === '' ? '' : `: ${row.message}`
  if (row.active === 'failed') {
    return { ok: false, text: `Unit ${name} failed on ${machine}${reason}` }
  }
  if (waitsForOperator(row.message) && unchangedMs >= serviceArrivesMs) {
    return { ok: false, text: `Unit ${name} cannot start yet on ${machine}${reason}` }
  }
  const isPlaced = row.machine !== null || row.ended === true
  const isDead = isPlaced && row.active === 'inactive' && row.sub === 'dead'
  return isDead && (hasEnded(row) || unchangedMs >= endedAfterMs)
    ? { ok: true, text: `Unit ${name} ran on ${machine} and has ended${reason}` }
    : undefined
}

export const loadOutcome: CheckOutcome = ([row], _unchangedMs, name) => {
  if (row === undefined) return { ok: false, text: destroyedText(name) }
  return row.machine === null
    ? undefined
    : { ok: true, text: `Unit ${name} loaded on ${machineOf(row)}` }
}

export const stopOutcome: CheckOutcome = (rows, unchangedMs, name) => {
  const [row] = rows
  if (row === undefined) return { ok: true, text: destroyedText(name) }
  if (rows.some(({ active }) => mayHaveContainer.has(active))) return undefined
  const unknown = rows.filter(({ active }) => active === 'unknown')
  return unknown.length > 0
    ? failureIfLost(unknown, unchangedMs, name)
    : { ok: true, text: `Unit ${name} stopped on ${machineOf(row)}` }
}

/**
 * Like `stopOutcome`, for a unit whose desired state was `loaded` before the stop. The machine's systemd can start a
 * loaded host unit, for example from a timer. As in fleet, the agent stops a unit only if the agent itself started it,
 * so the wait fails if the unit keeps running.
 */
export const alreadyLoadedOutcome: CheckOutcome = (rows, unchangedMs, name) => {
  const row = rows.find(
    ({ isHostUnit, active }) => isHostUnit && (active === 'active' || active === 'activating'),
  )
  if (row === undefined || unchangedMs < stopBeginsMs) return stopOutcome(rows, unchangedMs, name)
  const text =
    `Unit ${name} still runs on ${machineOf(row)}: it was already loaded, and "stop" does not end a run that systemd has started. ` +
    `Run "systemctl stop ${name}" there, or "jangada unload ${name}"`
  return { ok: false, text }
}

export const unloadOutcome: CheckOutcome = (rows, unchangedMs, name) => {
  if (rows.length === 0) return { ok: true, text: destroyedText(name) }
  const placed = rows.filter(({ machine }) => machine !== null)
  return placed.length > 0
    ? failureIfLost(placed, unchangedMs, name)
    : { ok: true, text: `Unit ${name} unloaded` }
}

export const destroyOutcome: CheckOutcome = (rows, unchangedMs, name) =>
  rows.length > 0
    ? failureIfLost(rows, unchangedMs, name)
    : { ok: true, text: `Unit ${name} destroyed` }

const isLost = ({ sub, active }: UnitRow): boolean => active === 'unknown' && sub === 'lost'

/**
 * Returns a failure if all rows have been on lost machines for at least `lostForMs`, otherwise undefined. Only a lost
 * machine ends the wait, because it may never return. An unresponsive engine, in contrast, is restarted and then
 * reports its units.
 */
const failureIfLost: CheckOutcome = (rows, unchangedMs, name) =>
  rows.every(isLost) && unchangedMs >= lostForMs
    ? { ok: false, text: lostText(name, rows) }
    : undefined

function lostText(name: string, rows: readonly UnitRow[]): string {
  const machines = rows.map(({ machine, machineName }) => machineName ?? machine ?? '')
  const verb = machines.length === 1 ? 'is' : 'are'
  return `Unit ${name} may still run: ${machines.join(', ')} ${verb} lost`
}

/**
 * For each unit in `names`, its rows on lost machines. Call this before you unload or destroy the units, because
 * afterwards their rows disappear from the unit list at once, as if the units had stopped. Units with
 * `Fencing=stop` are not in the result, because their rows stay until the stop is certain.
 */
export async function rowsOnLostMachines(
  node: NodeClient,
  names: readonly string[],
): Promise<ReadonlyMap<string, readonly UnitRow[]>> {
  const { units } = await node.listUnits()
  const lostRows = units.filter((row) => names.includes(row.name) && isLost(row))
  const byName = new Map<string, readonly UnitRow[]>()
  for (const [name, rows] of Map.groupBy(lostRows, (row) => row.name)) {
    if (!(await usesFencing(node, name))) byName.set(name, rows)
  }
  return byName
}

async function usesFencing(node: NodeClient, name: string): Promise<boolean> {
  const { summary } = await node.getUnit(name)
  return summary?.rules.fencing === 'stop'
}

/**
 * Like `checkOutcome`, but units that were on lost machines count as failed: nothing confirms that they
 * stopped.
 */
export const failIfLost =
  (lostRows: ReadonlyMap<string, readonly UnitRow[]>, checkOutcome: CheckOutcome): CheckOutcome =>
  (rows, unchangedMs, name) => {
    const rowsWhenLost = lostRows.get(name)
    const result = checkOutcome(rows, unchangedMs, name)
    return result?.ok === true && rowsWhenLost !== undefined
      ? { ok: false, text: lostText(name, rowsWhenLost) }
      : result
  }
