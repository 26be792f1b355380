import { isRestrictedLabel } from '../../base/machines/restricted-label.ts'
import type { MachineSummary } from '../records/summaries.ts'

type Machine = Pick<MachineSummary, 'status' | 'architecture' | 'metadata'>

/**
 * A restricted worker is not allowed to send images: an attacker there could replace an image, and so run code in the
 * containers of other machines. A machine with restricted labels may have private images, which stay among machines
 * with those labels.
 */
export const maySendImages = (
  source: Machine,
  receiver: Machine,
  isRestrictedWorker: boolean,
): boolean =>
  source.status === 'ready' &&
  source.architecture === receiver.architecture &&
  !isRestrictedWorker &&
  Object.entries(source.metadata).every(
    ([label, value]) => !isRestrictedLabel(label) || receiver.metadata[label] === value,
  )
