/** The rules that the leader evaluates, the most urgent first. `docs/alerts.md` has a row for each. */
import { backupFailed, backupOverdue } from './backup-rules.ts'
import {
  addressUnassigned,
  certificateExpiring,
  certificateOrderFailing,
  hostCertificateExpiring,
  quorumAtRisk,
} from './cluster-rules.ts'
import { jobBlocked, jobFailed, jobNotPlaced, scheduleStalled } from './job-rules.ts'
import {
  clockSkew,
  diskFillingUp,
  engineFailing,
  foreignDhcpServer,
  machineLost,
  nearLimit,
  overlayFailing,
  subnetSettingsIgnored,
} from './machine-rules.ts'
import type { AlertRule } from './rule.ts'
import { unitFailing, unitNotPlaced } from './unit-rules.ts'

export const rules: readonly AlertRule[] = [
  quorumAtRisk,
  addressUnassigned,
  machineLost,
  engineFailing,
  unitFailing,
  unitNotPlaced,
  hostCertificateExpiring,
  backupOverdue,
  backupFailed,
  jobBlocked,
  jobFailed,
  jobNotPlaced,
  scheduleStalled,
  diskFillingUp,
  nearLimit,
  clockSkew,
  overlayFailing,
  foreignDhcpServer,
  subnetSettingsIgnored,
  certificateExpiring,
  certificateOrderFailing,
]
