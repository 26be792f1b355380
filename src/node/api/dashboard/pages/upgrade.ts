/** The page of the last upgrade and the last rolling reboot. Both give each machine a turn. */
import {
  describeEarlierUpgrade,
  describeReboot,
  describeUpgrade,
  describeUpgradeTurn,
} from '../../../../base/machines/maintenance-text.ts'
import type { RebootRecord } from '../../../../core/records/schemas/upgrade.ts'
import { toRebootResponse } from '../../cluster/reboot.ts'
import type { UpgradeResponse } from '../../operation-response-schemas.ts'
import { countHealths, problemsFirst } from '../health.ts'
import type { MaintenanceItem, Page, TurnItem } from '../views.ts'
import {
  getCachedOrThrow,
  loadingNotice,
  pageOf,
  type PageSource,
  visibilityFor,
} from './source.ts'

const machinesPerPage = 50

const healthOfState = {
  running: 'waiting',
  paused: 'waiting',
  failed: 'bad',
  done: 'good',
} as const
const healthOfRebootTurn = {
  waiting: 'off',
  draining: 'waiting',
  rebooting: 'waiting',
  failed: 'bad',
  rebooted: 'good',
  skipped: 'off',
} as const

/** Says no more than the public `/status`. */
export function countFailedMaintenance(source: PageSource): number {
  if (visibilityFor(source) !== 'full') return 0
  const { upgrades = [], reboot } = source.live.maintenance
  return [...upgrades, reboot].filter((each) => each?.state === 'failed').length
}

export function upgradePage(source: PageSource): Page {
  const { upgrades, reboots, machinesRevision } = source.live
  const { value: upgrade } = getCachedOrThrow<UpgradeResponse>(source, {
    url: '/v1/upgrade',
    maxAgeMs: 5000,
    dependsOn: `${upgrades.revision} ${machinesRevision}`,
  })
  if (upgrade === undefined) return loadingNotice
  // The route of the reboot needs a quorum, and this page matters most when a turn has cost the quorum.
  const record = reboots.get('current')?.value
  const reboot = record && rebootItem(source, record)
  return { kind: 'upgrade', upgrade: upgradeItem(source, upgrade), reboot: reboot ?? null }
}

const hoursText = (ms: number): string => `up to ${Math.ceil(ms / 3_600_000)} h`

function upgradeItem(
  source: PageSource,
  { upgrade, earlier, machines }: UpgradeResponse,
): MaintenanceItem | null {
  if (upgrade === null) return null
  const health = healthOfState[upgrade.state]
  const [summary = '', ...notes] = describeUpgrade(upgrade, source.nowMs, hoursText)
  notes.push(...earlier.flatMap(describeEarlierUpgrade))
  const turns = machines.map((machine): TurnItem => {
    const { id, name, version, isUpgraded, isCurrent } = machine
    const untilUpgraded = isCurrent ? health : 'off'
    const state = describeUpgradeTurn(machine, upgrade)
    return { id, name, version, state, health: isUpgraded ? 'good' : untilUpgraded }
  })
  return { health, summary, notes, startedMs: upgrade.startedMs, ...progressOf(source, turns) }
}

function rebootItem(source: PageSource, reboot: RebootRecord): MaintenanceItem {
  const response = toRebootResponse(reboot, source.overview.records)
  const { machines } = response
  const [summary = '', ...next] = describeReboot(response)
  const waits = reboot.reason === '' ? [] : [`waiting: ${reboot.reason}`]
  const turns = machines.map(({ id, name, state, skipReason }) => ({
    id,
    name,
    health: healthOfRebootTurn[state],
    state: skipReason === undefined ? state : `left out: ${skipReason}`,
  }))
  const isPartial = reboot.state === 'done' && machines.some(({ state }) => state !== 'rebooted')
  return {
    health: isPartial ? 'off' : healthOfState[reboot.state],
    summary,
    notes: reboot.state === 'running' ? waits : next,
    startedMs: reboot.startedMs,
    ...progressOf(source, turns),
  }
}

/** A list of several pages begins with the machine whose turn it is. */
function progressOf({ query }: PageSource, turns: readonly TurnItem[]) {
  const sorted =
    turns.length > machinesPerPage ? problemsFirst(turns, ({ health }) => health) : turns
  return {
    counts: countHealths(turns, ({ health }) => health),
    machines: pageOf(sorted, query.page, (turn) => turn, machinesPerPage),
  }
}
