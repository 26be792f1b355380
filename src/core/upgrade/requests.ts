/** Decides how the requests of operators change the record of the upgrade, or refuses them with the next step. */
import { JangadaError } from '../../base/errors.ts'
import type { Release, UpgradeRecord } from '../records/upgrade-schemas.ts'

export interface UpgradeConditions {
  /** The feature level of the cluster. */
  readonly featureLevel: number
  /** The machines that are lost now. The upgrade does not wait for them. */
  readonly lost: readonly string[]
}

interface Start {
  readonly to: Release
  /** The release of the node that has got the binary. */
  readonly running: Release
  readonly source: string
  readonly intervalMs: number
  readonly nowMs: number
}

/** How long the machines can return to the earlier release after the upgrade is complete. */
const backMs = 24 * 3_600_000

/** Throws JGD_CONFLICT or JGD_FEATURE_LEVEL. */
export function startUpgrade(
  current: UpgradeRecord | undefined,
  { to, running, source, intervalMs, nowMs }: Start,
  { featureLevel, lost }: UpgradeConditions,
): UpgradeRecord {
  if (current?.state === 'running') {
    throw new JangadaError(
      'JGD_CONFLICT',
      `the upgrade to release ${current.to.version} is in progress`,
      { hint: 'follow it with "jangada upgrade status", or stop it with "jangada upgrade pause"' },
    )
  }
  requireLevel(to, featureLevel)
  // An upgrade that has stopped in the middle can be replaced by one to a corrected release. The way back then
  // still leads to the release from before both.
  const from = current === undefined || current.state === 'done' ? running : current.from
  const attempt = (current?.attempt ?? 0) + 1
  return {
    v: 1,
    to,
    from,
    state: 'running',
    reason: '',
    attempt,
    absent: [...lost],
    source,
    intervalMs,
    startedMs: nowMs,
  }
}

export function pauseUpgrade(current: UpgradeRecord | undefined): UpgradeRecord {
  const upgrade = requireUpgrade(current)
  if (upgrade.state === 'paused') return upgrade
  if (upgrade.state === 'running') return { ...upgrade, state: 'paused', reason: '' }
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
  return { ...upgrade, state: 'running', reason: '', attempt, absent: [...lost] }
}

/** Returns all machines to the release from before the upgrade. */
export function revertUpgrade(
  current: UpgradeRecord | undefined,
  { featureLevel, lost }: UpgradeConditions,
  nowMs: number,
): UpgradeRecord {
  const { machine: _machine, backUntilMs: _back, isBack, ...upgrade } = requireUpgrade(current)
  const { to, from } = upgrade
  if (to.sha256 === from.sha256) {
    throw new JangadaError('JGD_CONFLICT', 'the last upgrade did not change the release')
  }
  requireLevel(from, featureLevel)
  return {
    ...upgrade,
    to: from,
    from: to,
    state: 'running',
    reason: '',
    attempt: upgrade.attempt + 1,
    absent: [...lost],
    startedMs: nowMs,
    ...(isBack !== true && { isBack: true }),
  }
}

/** The record after the last machine. Then there is time to notice problems before newer features are used. */
export function completeUpgrade(upgrade: UpgradeRecord, nowMs: number): UpgradeRecord {
  const { machine: _, ...record } = upgrade
  return { ...record, state: 'done', reason: '', backUntilMs: nowMs + backMs }
}

/** Gives up the way back, so that the cluster can use the features of the new release. */
export function acceptUpgrade(current: UpgradeRecord | undefined): UpgradeRecord {
  const upgrade = requireUpgrade(current)
  if (upgrade.state === 'done') return { ...upgrade, backUntilMs: 0 }
  throw new JangadaError(
    'JGD_CONFLICT',
    `the upgrade to release ${upgrade.to.version} is not complete`,
    { hint: 'jangada upgrade status' },
  )
}

/** Whether the feature level must not rise, because the earlier release could not read newer records. */
export const keepsWayBack = (upgrade: UpgradeRecord | undefined, nowMs: number): boolean =>
  upgrade !== undefined && (upgrade.state !== 'done' || nowMs < (upgrade.backUntilMs ?? 0))

function requireUpgrade(upgrade: UpgradeRecord | undefined): UpgradeRecord {
  if (upgrade !== undefined) return upgrade
  throw new JangadaError('JGD_NOT_FOUND', 'this cluster has not been upgraded yet', {
    hint: 'jangada upgrade FILE --sha256 HASH',
  })
}

const describeEnd = ({ state, to, reason }: UpgradeRecord): string =>
  state === 'done' ? `to release ${to.version} is complete` : `has failed: ${reason}`

/** An older binary could not read what the cluster has written since its feature level has risen. */
function requireLevel({ version, featureLevel }: Release, clusterLevel: number): void {
  if (featureLevel >= clusterLevel) return
  throw new JangadaError(
    'JGD_FEATURE_LEVEL',
    `release ${version} knows feature level ${featureLevel}, but the cluster already uses level ${clusterLevel}`,
    { hint: 'use a newer release' },
  )
}
