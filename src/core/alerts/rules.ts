/** The rules that the leader evaluates, the most urgent first. `docs/how-to/alerts.md` has a row for each. */
import { backupFailed, backupOverdue } from './backup-rules.ts'
import {
  addressUnassigned,
  credentialExpiring,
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
  systemImageOld,
} from './machine-rules.ts'
import { maintenanceStopped, maintenanceWaiting, operationStalled } from './maintenance-rules.ts'
import { wouldNotSurvive } from './promise-rules.ts'
import type { AlertRule } from './rule.ts'
import { rolloutStalled, unitFailing, unitNotPlaced } from './unit-rules.ts'
import {
  poolFillingUp,
  poolUnwritable,
  volumeCopyStale,
  volumeFailedOver,
  volumeFailoverRefused,
  volumeFirstCopySlow,
  volumeOperationFailing,
} from './volume-rules.ts'
import { hostDown, hostErrors } from './host-rules.ts'

export const rules: readonly AlertRule[] = [
  hostDown,
  hostErrors,
  quorumAtRisk,
  addressUnassigned,
  machineLost,
  poolUnwritable,
  volumeFailoverRefused,
  volumeFailedOver,
  engineFailing,
  unitFailing,
  unitNotPlaced,
  rolloutStalled,
  hostCertificateExpiring,
  backupOverdue,
  backupFailed,
  maintenanceStopped,
  maintenanceWaiting,
  operationStalled,
  jobBlocked,
  jobFailed,
  jobNotPlaced,
  scheduleStalled,
  diskFillingUp,
  poolFillingUp,
  volumeCopyStale,
  volumeOperationFailing,
  volumeFirstCopySlow,
  wouldNotSurvive,
  nearLimit,
  clockSkew,
  overlayFailing,
  foreignDhcpServer,
  subnetSettingsIgnored,
  credentialExpiring,
  certificateOrderFailing,
  systemImageOld,
]
