/**
 * A machine has one wanted version: the target of the last upgrade of the binary, and that of the last upgrade of its
 * image. So an upgrade replaces only an upgrade of the same thing. Any other stays as an *earlier* upgrade, until the
 * machines that were absent have its release. Of all these upgrades, only one acts at a time.
 */
import type { UpgradeRecord } from '../records/schemas/upgrade.ts'
import { machineInTurn, nextUpgradeStep, type UpgradeMachine } from './next-step.ts'
import {
  findReboot,
  findReplacingMachine,
  mayPause,
  pauseUpgrade,
  progressForNewTarget,
  resumeUpgrade,
  type UpgradeConditions,
} from './requests.ts'

export type Upgrades = readonly UpgradeRecord[]

/** The last part of the record's key. */
export function upgradeName({ isEarlier, image }: UpgradeRecord): string {
  if (isEarlier !== true) return 'current'
  return image === undefined ? 'binary' : `image-${image}`
}

export const lastUpgrade = (all: Upgrades): UpgradeRecord | undefined =>
  all.find(({ isEarlier }) => isEarlier !== true)

export const isOver = ({ state, absent }: UpgradeRecord): boolean =>
  state === 'done' && absent.length === 0

export const isStopped = ({ state }: UpgradeRecord): boolean =>
  state === 'paused' || state === 'failed'

/** The records after `last` has begun or changed. */
export function withLastUpgrade(all: Upgrades, last: UpgradeRecord): Upgrades {
  const earlier = all
    .filter((each) => each.image !== last.image && !isOver(each))
    .map((each) => ({ ...each, isEarlier: true as const }))
  const replaced = all.find((each) => each.isEarlier && each.image === last.image)
  if (replaced === undefined) return [last, ...earlier]
  const attempt = Math.max(last.attempt, replaced.attempt + 1)
  const progress = progressForNewTarget(replaced, last.image, last.absent)
  return [{ ...last, ...progress, attempt }, ...earlier]
}

/** Throws like `pauseUpgrade` if there is nothing to pause. */
export function pauseUpgrades(all: Upgrades): Upgrades {
  if (!all.some(mayPause)) return withLastUpgrade(all, pauseUpgrade(lastUpgrade(all)))
  return all.map((each) => (mayPause(each) ? pauseUpgrade(each) : each))
}

/** Throws like `resumeUpgrade` if there is nothing to resume. */
export function resumeUpgrades(all: Upgrades, conditions: UpgradeConditions): Upgrades {
  if (!all.some(isStopped)) return withLastUpgrade(all, resumeUpgrade(lastUpgrade(all), conditions))
  return all.map((each) => (each.state === 'done' ? each : resumeUpgrade(each, conditions)))
}

/**
 * The machines as an earlier upgrade sees them. It does not wait for those that a later one leaves out. Once a node is
 * replacing its binary, it does not wait for engines either, because that would hold up the last upgrade too.
 */
export function machinesForEarlier<T extends UpgradeMachine>(
  upgrade: UpgradeRecord,
  all: Upgrades,
  machines: readonly T[],
): readonly T[] {
  const absent = new Set(all.flatMap((each) => each.absent))
  const replacing = findReplacingMachine(upgrade)
  const isReplacing = machines.some(({ id, status }) => id === replacing && status === 'ready')
  return machines.map((each) => ({
    ...each,
    status: each.status === 'lost' && absent.has(each.id) ? 'off' : each.status,
    isEngineReachable: each.isEngineReachable || isReplacing,
  }))
}

export interface UpgradeWork {
  readonly value: UpgradeRecord
  readonly machines: readonly UpgradeMachine[]
}

const isInTurn = ({ value, machines }: UpgradeWork): boolean =>
  machineInTurn(value, machines) !== undefined

const canAct = ({ value, machines }: UpgradeWork): boolean =>
  nextUpgradeStep(value, machines).kind === 'upgrade'

const isBinary = ({ value }: UpgradeWork): boolean => value.image === undefined

const precedence: readonly ((work: UpgradeWork) => boolean)[] = [
  // A reboot or a restart cannot be taken back, so it ends first.
  (work) => isInTurn(work) && findReboot(work.value) !== undefined,
  (work) => isInTurn(work) && findReplacingMachine(work.value) !== undefined,
  (work) => isInTurn(work) && work.value.isEarlier !== true,
  // A machine that has missed both gets the binary first.
  (work) => canAct(work) && isBinary(work),
  // The drain of an earlier upgrade may wait for ever, and must not hold up a rollback.
  (work) => work.value.state === 'running',
  (work) => canAct(work) && isInTurn(work),
  canAct,
]

/** The only upgrade that may act now. Undefined if none would touch a machine. */
export function chooseUpgrade<T extends UpgradeWork>(all: readonly T[]): T | undefined {
  return precedence.flatMap((matches) => all.find(matches) ?? [])[0]
}
