/** The alert rules about rolling reboots and upgrades. Their problems name no machine, so no drain silences them. */
import { rebootMsMax } from '../../base/machines/status.ts'
import type { AlertRule } from './rule.ts'

export const maintenanceStopped: AlertRule = {
  name: 'JangadaMaintenanceStopped',
  severity: 'warning',
  forMs: 0,
  plural: 'reboots and upgrades have stopped',
  command: 'jangada status',
  *problems({ maintenance }) {
    for (const { kind, state, reason, commands } of maintenance) {
      if (state !== 'failed') continue
      yield {
        subject: kind,
        summary: `the rolling ${kind} has stopped`,
        description: `${reason}. Next: correct this, and run ${commands}`,
      }
    }
  },
}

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
        // The hold time begins again with each machine.
        subject: `${kind}:${machine}`,
        summary: `the rolling ${kind} cannot continue`,
        description: `${reason}. Next: correct this, or run ${commands}`,
      }
    }
  },
}
