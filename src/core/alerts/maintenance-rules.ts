/** The alert rules about long operations. The problems of reboots and upgrades name no machine, so no drain silences them. */
import { rebootMsMax } from '../../base/machines/status.ts'
import type { AlertRule } from './rule.ts'

export const maintenanceStopped: AlertRule = {
  name: 'JangadaMaintenanceStopped',
  severity: 'warning',
  forMs: 0,
  plural: 'reboots and upgrades have stopped',
  command: 'jangada status',
  *problems({ maintenance }) {
    const failed = maintenance.filter(({ state }) => state === 'failed')
    for (const [kind, { reason, commands }] of new Map(failed.map((each) => [each.kind, each]))) {
      yield {
        subject: kind,
        summary: `the rolling ${kind} has stopped`,
        description: `${reason}. Next: correct this, and run ${commands}`,
      }
    }
  },
}

/** The hold time begins again with each machine. */
export const maintenanceStageOf = (work: { readonly kind: string; readonly machine?: string }) =>
  `${work.kind}:${work.machine ?? ''}`

export const maintenanceWaiting: AlertRule = {
  name: 'JangadaMaintenanceWaiting',
  severity: 'warning',
  // A wait with a time limit fails before this alert fires.
  forMs: rebootMsMax + 5 * 60_000,
  plural: 'reboots and upgrades cannot continue',
  command: 'jangada status',
  *problems({ maintenance }) {
    for (const { kind, state, reason, commands, machine = '' } of maintenance) {
      if (state !== 'running' || reason === '') continue
      yield {
        subject: maintenanceStageOf({ kind, machine }),
        summary: `the rolling ${kind} cannot continue`,
        description: `${reason}. Next: correct this, or run ${commands}`,
      }
    }
  },
}

/** Each advance changes the subject, and so begins the hold time again. Some steps of restic report no progress for long. */
export const operationStalled: AlertRule = {
  name: 'JangadaOperationStalled',
  severity: 'warning',
  forMs: 3_600_000,
  plural: 'drains, moves and backups make no progress',
  command: 'jangada status',
  hasFacts: ({ operations }) => operations !== undefined,
  problems: ({ operations = [] }) =>
    operations.map(({ stage, title, next, machine }) => ({
      subject: stage,
      summary: `${title} makes no progress`,
      description: `For an hour, ${title} has not advanced. Next: ${next}`,
      ...(machine && { machine }),
    })),
}
