/**
 * A rolling reboot gives machines the turns of an image upgrade (`turn.ts`), without a new image. This module applies an
 * operator's requests to its record, and chooses the next machine.
 */
import { JangadaError } from '../../base/errors.ts'
import { plannedRebootIn } from '../../base/machines/planned-reboot.ts'
import type { RebootRecord, UpgradeRecord } from '../records/schemas/upgrade.ts'
import type { VolumeSet } from '../records/schemas/volume.ts'
import type { UpgradeMachine } from './next-step.ts'
import { describeTarget, isUnderWay } from './requests.ts'

export const resumeOrCancel =
  '"jangada machine reboot --resume", which leaves out lost machines and stops units that fit nowhere else, or "jangada machine reboot --cancel"'

/** Throws JGD_CONFLICT. */
export function requireNoReboot(reboot: RebootRecord | undefined): void {
  if (reboot?.state === 'running') {
    throw new JangadaError('JGD_CONFLICT', 'a rolling reboot is in progress', {
      hint: 'follow it with "jangada machine reboot", or end it with "jangada machine reboot --cancel"',
    })
  }
  if (reboot?.state === 'failed') {
    throw new JangadaError('JGD_CONFLICT', `a rolling reboot has stopped: ${reboot.reason}`, {
      hint: `run ${resumeOrCancel}`,
    })
  }
}

export interface RebootSituation {
  readonly reboot: RebootRecord | undefined
  readonly upgrades: readonly UpgradeRecord[]
  /** The machines that are lost now. */
  readonly lost: readonly string[]
}

/** Throws JGD_CONFLICT. */
export function startReboot(
  { reboot, upgrades, lost }: RebootSituation,
  machines: readonly string[],
  startedMs: number,
): RebootRecord {
  requireNoReboot(reboot)
  const upgrade = upgrades.find((each) => isUnderWay(each, lost))
  if (upgrade !== undefined) {
    const message = `the upgrade to ${describeTarget(upgrade)} is not complete`
    throw new JangadaError('JGD_CONFLICT', message, { hint: 'jangada cluster upgrade status' })
  }
  return {
    v: 1,
    state: 'running',
    reason: '',
    waiting: [...new Set(machines)],
    rebooted: [],
    skipped: [],
    units: [],
    sets: [],
    attempt: (reboot?.attempt ?? 0) + 1,
    absent: [...lost],
    startedMs,
  }
}

/**
 * Continues without the machines that are lost, and without the units and copies that the reboot waits for. Only a
 * failure ends the wait for a rebooting machine. Otherwise a second machine could go down at the same time.
 */
export function resumeReboot({ reboot, lost }: RebootSituation): RebootRecord {
  const current = requireReboot(reboot)
  const { state, machine = '', turn, attempt } = current
  const resumed: RebootRecord = {
    ...current,
    state: 'running',
    reason: '',
    units: [],
    sets: [],
    attempt: attempt + 1,
    absent: [...lost],
  }
  if (turn === undefined) return withoutTurn(resumed)
  if (turn.stage === 'drain')
    return state === 'running' ? { ...resumed, mayStopUnits: true } : resumed
  if (state === 'running')
    return { ...resumed, units: current.units, absent: lost.filter((id) => id !== machine) }
  if (lost.includes(machine)) return skipMachine(resumed, machine, 'it has not come back')
  return { ...resumed, turn: { ...turn, units: [] } }
}

/** A machine that may have been told to reboot completes its turn, unless an obstacle holds its reboot up. */
export function cancelReboot({ reboot }: RebootSituation): RebootRecord {
  const current = requireReboot(reboot)
  const kept = plannedRebootIn(current)?.isRunning === true ? current : withoutTurn(current)
  return { ...kept, state: 'running', isCancelled: true }
}

function requireReboot(reboot: RebootRecord | undefined): RebootRecord {
  if (reboot !== undefined && reboot.state !== 'done') return reboot
  throw new JangadaError('JGD_CONFLICT', 'no rolling reboot is in progress')
}

export function withoutTurn(reboot: RebootRecord): RebootRecord {
  const { machine: _machine, turn: _turn, mayStopUnits: _mayStopUnits, ...rest } = reboot
  return { ...rest, units: [], sets: [], reason: '' }
}

export const skipMachine = (reboot: RebootRecord, id: string, reason: string): RebootRecord => ({
  ...(reboot.machine === id ? withoutTurn(reboot) : reboot),
  waiting: reboot.waiting.filter((each) => each !== id),
  skipped: [...reboot.skipped, { id, reason }],
})

/** Why the reboot leaves out a waiting machine that is not there. `status` is undefined if the machine has left. */
export function whyAbsent(
  reboot: RebootRecord,
  id: string,
  status: UpgradeMachine['status'] | undefined,
): string | undefined {
  if (status === undefined) return 'it has left the cluster'
  if (status === 'ready' || plannedRebootIn(reboot)?.machine === id) return undefined
  return status === 'off' || reboot.absent.includes(id) ? `it is ${status}` : undefined
}

/**
 * The machine whose turn is next. The preferences, the strongest first:
 *
 * 1. Few of its volumes would move to a machine that must still reboot, and so move twice.
 * 2. It is in the failure domain of the last machine.
 * 3. It owns few volumes with standbys. So a reboot that stops early has stopped no database.
 * 4. It is not the leader, so that there are few elections.
 */
export function nextToReboot<Machine extends Pick<UpgradeMachine, 'id' | 'name' | 'role'>>(
  { waiting, rebooted }: Pick<RebootRecord, 'waiting' | 'rebooted'>,
  machines: readonly Machine[],
  sets: readonly Pick<VolumeSet, 'owner' | 'standbys'>[],
  domains: ReadonlyMap<string, string>,
): Machine | undefined {
  const ids = new Set(waiting)
  const movable = sets.filter(({ standbys }) => standbys.length > 0)
  const setsByOwner = Map.groupBy(movable, ({ owner }) => owner)
  const lastDomain = domains.get(rebooted.at(-1) ?? '')
  const ranked = machines
    .filter(({ id }) => ids.has(id))
    .map((machine) => {
      const owned = setsByOwner.get(machine.id) ?? []
      return {
        machine,
        extraMoves: owned.filter(({ standbys }) => standbys.every((id) => ids.has(id))).length,
        otherDomain: Number(domains.get(machine.id) !== lastDomain),
        moves: owned.length,
        elections: Number(machine.role === 'leader'),
      }
    })
    .toSorted(
      (a, b) =>
        a.extraMoves - b.extraMoves ||
        a.otherDomain - b.otherDomain ||
        a.moves - b.moves ||
        a.elections - b.elections ||
        a.machine.name.localeCompare(b.machine.name, 'en', { numeric: true }),
    )
  return ranked[0]?.machine
}
