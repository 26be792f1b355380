/** Converts alerts to API rows. A client without a credential sees only the fields that `publicAlertRow` copies. */
import type { AlertRecord } from '../../../core/records/schemas/alert.ts'
import type { AlertRow } from './response-schemas.ts'

/** The description is empty, because it may name a user or a path. */
export const publicAlertRow = ({
  rule,
  severity,
  summary,
  machine,
  unit,
  sinceMs,
  isSilenced,
}: Omit<AlertRow, 'description'>): AlertRow => ({
  rule,
  severity,
  summary,
  description: '',
  machine,
  unit,
  sinceMs,
  ...(isSilenced && { isSilenced }),
})

export const alertRow = (alert: AlertRecord): AlertRow => ({
  ...publicAlertRow(alert),
  description: alert.description,
  ...(alert.silencedBy !== undefined && { isSilenced: true }),
})

/** Sorts the critical alerts first, then the newest. */
export const sortAlerts = <T extends Pick<AlertRow, 'severity' | 'sinceMs'>>(
  alerts: readonly T[],
): T[] =>
  alerts.toSorted(
    (a, b) =>
      Number(b.severity === 'critical') - Number(a.severity === 'critical') ||
      b.sinceMs - a.sinceMs,
  )
