/** How the CLI and the dashboard describe an upgrade and a rolling reboot. Of several lines, the first is the summary. */
import { assertNever } from '../assert.ts'
import { listNames } from '../text/text.ts'

interface Release {
  readonly version: string
  readonly featureLevel: number
}

interface Upgrade {
  readonly image?: string
  readonly from: Release
  readonly to: Release
  readonly state: 'running' | 'paused' | 'failed' | 'done'
  readonly reason: string
  readonly isBack?: boolean
  readonly backUntilMs?: number
}

interface UpgradeTurn {
  readonly status: string
  readonly isUpgraded: boolean
  readonly isCurrent: boolean
  readonly skipReason?: string
}

interface RebootProgress {
  readonly reboot: {
    readonly state: 'running' | 'failed' | 'done'
    readonly reason: string
    readonly isCancelled?: boolean
  } | null
  readonly machines: readonly { readonly name: string; readonly state: string }[]
}

export function describeUpgradeTurn(
  { isUpgraded, isCurrent, status, skipReason }: UpgradeTurn,
  upgrade: Upgrade | null,
): string {
  if (isUpgraded) return 'upgraded'
  if (skipReason !== undefined) return `not rebooted: ${skipReason}`
  if (isCurrent) return upgrade?.state === 'failed' ? 'failed' : 'upgrading'
  return status === 'ready' ? 'waiting' : `${status}; upgraded when it comes back`
}

export function describeUpgrade(
  upgrade: Upgrade,
  nowMs: number,
  durationText: (ms: number) => string,
): readonly string[] {
  const { image, from, to, state, reason, isBack = false } = upgrade
  const what = `${isBack ? 'rollback' : 'upgrade'}${image === undefined ? '' : ` of the image ${image}`} from ${from.version} to ${to.version}`
  switch (state) {
    case 'running':
      return [`${what} ${reason === '' ? 'is in progress' : reason}`]
    case 'paused':
      return [`${what} is paused`, 'next: jangada cluster upgrade resume']
    case 'failed':
      return [
        `${what} has failed: ${reason}`,
        `next: jangada cluster upgrade resume${isBack ? '' : ', or jangada cluster upgrade back'}`,
      ]
    case 'done':
      return [`${what} is complete`, ...describeRollbackWindow(upgrade, nowMs, durationText)]
    default:
      return assertNever(state)
  }
}

export function describeEarlierUpgrade({
  image,
  to,
  state,
  reason,
  waiting,
}: Upgrade & { readonly waiting: readonly string[] }): readonly string[] {
  const subject = `the earlier upgrade of the ${image === undefined ? 'binary' : `image ${image}`} to ${to.version}`
  const lines = waiting.length === 0 ? [] : [`${subject} has not reached ${listNames(waiting)}`]
  if (state === 'done') return reason === '' ? lines : [...lines, `it ${reason}`]
  const stop = state === 'failed' ? `has failed: ${reason}` : 'is paused'
  return [...lines, `${subject} ${stop}`, 'next: jangada cluster upgrade resume']
}

function describeRollbackWindow(
  { from, to, backUntilMs = 0 }: Upgrade,
  nowMs: number,
  durationText: (ms: number) => string,
): readonly string[] {
  if (to.featureLevel <= from.featureLevel || backUntilMs <= nowMs) return []
  return [
    `its new features are off for ${durationText(backUntilMs - nowMs)}, so that "jangada cluster upgrade back" works`,
    'next: to use them now: jangada cluster upgrade accept',
  ]
}

export function describeReboot({ reboot: last, machines }: RebootProgress): string[] {
  if (last === null) return ['no reboot yet', 'next: jangada machine reboot --all']
  if (last.state === 'running') return ['the reboot continues', 'next: jangada machine reboot']
  if (last.state === 'failed') {
    return [
      `the reboot has stopped: ${last.reason}`,
      'next: correct this, and run "jangada machine reboot --resume", or end it with --cancel',
    ]
  }
  const left = machines.flatMap(({ name, state }) => (state === 'rebooted' ? [] : name))
  const end = last.isCancelled ? 'the reboot was cancelled' : 'the reboot has ended'
  return [left.length === 0 ? 'the reboot is complete' : `${end}; not rebooted: ${listNames(left)}`]
}
