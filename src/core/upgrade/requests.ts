/** Applies an operator's request to the upgrade record, or refuses it with a hint about what to do next. */
import { assert } from '../../base/assert.ts'
import { JangadaError } from '../../base/errors.ts'
import { type PlannedReboot, plannedRebootIn } from '../../base/machines/planned-reboot.ts'
import type { Release, UpgradeRecord } from '../records/schemas/upgrade.ts'
import { isSameRelease } from './image-versions.ts'

export interface UpgradeConditions {
  /** The feature level of the cluster. */
  readonly featureLevel: number
  /** The machines that are lost now. The upgrade does not wait for them. */
  readonly lost: readonly string[]
}

interface Start {
  /** The name of the system image. Undefined for a binary. */
  readonly image?: string
  readonly to: Release
  /** The release running on the node that received the binary, or the image that the cluster stores as `image`. */
  readonly running: Release
  readonly source: string
  readonly intervalMs: number
  readonly nowMs: number
}

/** How long a rollback to the earlier release stays possible after the upgrade is complete. */
const rollbackWindowMs = 24 * 3_600_000

/** Throws JGD_CONFLICT or JGD_FEATURE_LEVEL. */
export function startUpgrade(
  current: UpgradeRecord | undefined,
  { image, to, running, source, intervalMs, nowMs }: Start,
  { featureLevel, lost }: UpgradeConditions,
): UpgradeRecord {
  requireMayStart(current, image)
  if (image === undefined) requireFeatureLevel(to, featureLevel)
  // An upgrade or rollback that stopped halfway can be replaced by an upgrade to a fixed release. A rollback then
  // still returns to the release that ran before both upgrades.
  const earlier = current?.isBack === true ? current.to : current?.from
  const from = earlier === undefined || current?.state === 'done' ? running : earlier
  const attempt = (current?.attempt ?? 0) + 1
  const { backUntilMs = 0 } = current ?? {}
  return {
    v: 1,
    ...(image !== undefined && { image, backUntilMs }),
    to,
    from,
    state: 'running',
    reason: '',
    attempt,
    ...progressForNewTarget(current, image, lost),
    source,
    intervalMs,
    startedMs: nowMs,
  }
}

/** Throws JGD_CONFLICT. `image`: the name of the system image; undefined for a binary. */
export function requireMayStart(
  current: UpgradeRecord | undefined,
  image: string | undefined,
): void {
  if (current === undefined) return
  if (current.state === 'done' && findReboot(current) === undefined) return
  if (current.state === 'running' || current.state === 'done') {
    throw new JangadaError(
      'JGD_CONFLICT',
      `the upgrade to ${describeTarget(current)} is in progress`,
      {
        hint: 'follow it with "jangada cluster upgrade status", or stop it with "jangada cluster upgrade pause"',
      },
    )
  }
  // The record is needed to roll back the machines that the stopped upgrade has changed. So only an upgrade of the same
  // kind (the binary, or the same image name) may replace it.
  if (current.image === image) return
  throw new JangadaError(
    'JGD_CONFLICT',
    `the upgrade to ${describeTarget(current)} is not complete`,
    { hint: `complete it with ${describeNextCommands(current)}` },
  )
}

/**
 * The commands to suggest for a stopped upgrade. For a stopped rollback, `back` is omitted, because it would install
 * the rejected release again. It is also omitted for an earlier upgrade, because it undoes only the last one.
 */
export const describeNextCommands = ({ isBack, isEarlier }: UpgradeRecord): string =>
  isBack === true || isEarlier === true
    ? '"jangada cluster upgrade resume"'
    : '"jangada cluster upgrade resume", or return to the earlier release with "jangada cluster upgrade back"'

/** For example `release 0.2.0`, or `image jangada 0.2.0+6.1.0`. */
export const describeTarget = ({ image, to }: Pick<UpgradeRecord, 'image' | 'to'>): string =>
  image === undefined ? `release ${to.version}` : `image ${image} ${to.version}`

/** A completed image upgrade still has a `turn` while it upgrades an absent machine that has come back. */
export const mayPause = ({ state, turn }: UpgradeRecord): boolean =>
  state === 'done' ? turn !== undefined : state !== 'failed'

export function pauseUpgrade(current: UpgradeRecord | undefined): UpgradeRecord {
  const upgrade = requireUpgrade(current)
  if (mayPause(upgrade)) return { ...upgrade, state: 'paused', reason: '' }
  throw new JangadaError(
    'JGD_CONFLICT',
    `no upgrade is in progress: the last one ${describeEnd(upgrade)}`,
  )
}

export function resumeUpgrade(
  current: UpgradeRecord | undefined,
  { lost }: UpgradeConditions,
): UpgradeRecord {
  const upgrade = requireUpgrade(current)
  if (upgrade.state === 'done') {
    throw new JangadaError('JGD_CONFLICT', `the last upgrade ${describeEnd(upgrade)}`)
  }
  const attempt = upgrade.attempt + 1
  // After a failure, a machine that has come back with the earlier image may reboot once more.
  const repeatsTurn = upgrade.state === 'failed' && Boolean(upgrade.turn)
  const turn = repeatsTurn ? { turn: { stage: 'drain' } as const } : {}
  const absent = lost.filter((id) => id !== findReboot(upgrade)?.machine)
  // Otherwise the operator wants to go on without the units that the upgrade waits for.
  const keepsUnits = upgrade.state === 'paused' || findReboot(upgrade) !== undefined
  const resumed = {
    ...(keepsUnits ? upgrade : withoutUnits(upgrade)),
    ...turn,
    reason: '',
    attempt,
  }
  if (upgrade.isEarlier !== true) return { ...resumed, state: 'running', absent }
  return { ...resumed, state: 'done', absent: [...new Set([...upgrade.absent, ...absent])] }
}

export function withoutUnits(upgrade: UpgradeRecord): UpgradeRecord {
  const { units: _units, ...rest } = upgrade
  return rest
}

/**
 * The reboot for which the upgrade waits. Operator requests must not end this wait. Otherwise a second machine would go
 * down at the same time.
 */
export const findReboot = (upgrade: UpgradeRecord): PlannedReboot | undefined =>
  upgrade.state === 'failed' ? undefined : plannedRebootIn(upgrade)

/**
 * The machine that might be replacing its binary right now. It must remain the upgrade's current machine. Otherwise a
 * second node would restart at the same time.
 */
export function findReplacingMachine({ image, state, machine, absent }: UpgradeRecord) {
  if (image !== undefined || state === 'failed' || machine === undefined) return undefined
  return state === 'done' && !absent.includes(machine) ? undefined : machine
}

/** Whether the upgrade is not complete, or is catching up with a machine that was absent. */
export function isUnderWay(upgrade: UpgradeRecord, absentNow: readonly string[]): boolean {
  const { state, machine, absent } = upgrade
  if (state !== 'done' || findReboot(upgrade) !== undefined) return true
  const late = absent.find((id) => id === machine)
  return late !== undefined && !absentNow.includes(late)
}

/**
 * The progress fields for an upgrade whose target changes. A machine that is restarting or rebooting keeps its turn.
 * `image`: the name of the system image that is the new target; undefined for a binary.
 */
export function progressForNewTarget(
  current: UpgradeRecord | undefined,
  image: string | undefined,
  lost: readonly string[],
): Pick<UpgradeRecord, 'absent' | 'machine' | 'turn'> {
  const replacing = current && image === undefined ? findReplacingMachine(current) : undefined
  if (replacing !== undefined) return { absent: [...lost], machine: replacing }
  const reboot = current && findReboot(current)
  if (reboot === undefined) return { absent: [...lost] }
  const { machine } = reboot
  const turn = current?.turn
  assert(turn?.stage === 'reboot', 'a planned reboot has its turn')
  const absent = lost.filter((id) => id !== machine)
  return { absent, machine, turn: { ...turn, hasNewTarget: true } }
}

/** Starts a rollback of all machines to the release from before the upgrade. */
export function revertUpgrade(
  current: UpgradeRecord | undefined,
  { featureLevel, lost }: UpgradeConditions,
  nowMs: number,
): UpgradeRecord {
  const {
    machine: _machine,
    turn: _turn,
    units: _units,
    backUntilMs = 0,
    isBack,
    ...upgrade
  } = requireUpgrade(current)
  const { image, to, from } = upgrade
  if (isSameRelease(to, from)) {
    throw new JangadaError('JGD_CONFLICT', 'the last upgrade did not change the release')
  }
  if (image === undefined) requireFeatureLevel(from, featureLevel)
  return {
    ...upgrade,
    ...(image !== undefined && { backUntilMs }),
    to: from,
    from: to,
    state: 'running',
    reason: '',
    attempt: upgrade.attempt + 1,
    ...progressForNewTarget(current, image, lost),
    startedMs: nowMs,
    ...(isBack !== true && { isBack: true }),
  }
}

/**
 * Returns the record to store after the last machine is upgraded. The rollback window gives operators time to notice
 * problems before the cluster uses newer features.
 */
export function completeUpgrade(upgrade: UpgradeRecord, nowMs: number): UpgradeRecord {
  const { machine: _machine, turn: _turn, ...record } = withoutUnits(upgrade)
  const rollbackWindow = upgrade.image === undefined && { backUntilMs: nowMs + rollbackWindowMs }
  return { ...record, ...rollbackWindow, state: 'done', reason: '' }
}

/** Ends the rollback window, so that the cluster can use the features of the new release. */
export function acceptUpgrade(current: UpgradeRecord | undefined): UpgradeRecord {
  const upgrade = requireUpgrade(current)
  if (upgrade.state === 'done') return { ...upgrade, backUntilMs: 0 }
  throw new JangadaError(
    'JGD_CONFLICT',
    `the upgrade to ${describeTarget(upgrade)} is not complete`,
    { hint: 'jangada cluster upgrade status' },
  )
}

/**
 * Whether the cluster's feature level is frozen to keep a rollback possible. The earlier release could not read the
 * records of a higher level.
 */
export const holdsFeatureLevelForRollback = (
  upgrade: UpgradeRecord | undefined,
  nowMs: number,
): boolean =>
  upgrade !== undefined &&
  ((upgrade.state !== 'done' && upgrade.image === undefined) || nowMs < (upgrade.backUntilMs ?? 0))

function requireUpgrade(upgrade: UpgradeRecord | undefined): UpgradeRecord {
  if (upgrade !== undefined) return upgrade
  throw new JangadaError('JGD_NOT_FOUND', 'this cluster has not been upgraded yet', {
    hint: 'jangada cluster upgrade FILE --sha256 HASH',
  })
}

const describeEnd = (upgrade: UpgradeRecord): string =>
  upgrade.state === 'done'
    ? `to ${describeTarget(upgrade)} is complete`
    : `has failed: ${upgrade.reason}`

/**
 * Refuses a release whose feature level is below the cluster's, because it could not read the cluster's newer records.
 */
function requireFeatureLevel({ version, featureLevel }: Release, clusterLevel: number): void {
  if (featureLevel >= clusterLevel) return
  throw new JangadaError(
    'JGD_FEATURE_LEVEL',
    `release ${version} knows feature level ${featureLevel}, but the cluster already uses level ${clusterLevel}`,
    { hint: 'use a newer release' },
  )
}
