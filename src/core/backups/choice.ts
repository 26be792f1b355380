/**
 * Chooses the backup for a restore or a verification that names none. Clusters can share a repository, and their volumes
 * can have the same names. So times are never compared between clusters, and a doubt is an error.
 */
import { JangadaError } from '../../base/errors.ts'
import { listNames } from '../../base/text/text.ts'
import { utcText } from '../../base/units/schedules.ts'

export interface Candidate {
  readonly id: string
  readonly clusterId: string
  readonly startedMs: number
}

/** What the backups of one cluster have for a request. */
export interface Finding<T extends Candidate> {
  readonly clusterId: string
  /** The newest backup that has all that is asked for. */
  readonly found: T | undefined
  /** The newer ones, the newest first. `fault` is such as `lacks data`. */
  readonly passedOver: readonly { readonly backup: T; readonly fault: string }[]
}

export interface Asker {
  readonly clusterId: string
  /** Such as `volume data`. */
  readonly asked: string
  /** The cluster has data of its own that a backup of another cluster could be mistaken for. */
  readonly hasOwnData: boolean
  /** The next step if no backup has what is asked for. */
  readonly hintIfAbsent: string
}

export const describeBackup = ({ id, startedMs }: Candidate): string =>
  `${id} of ${utcText(startedMs)}`

const describeWithCluster = (backup: Candidate): string =>
  `${describeBackup(backup)} from cluster ${backup.clusterId.slice(0, 8)}`

/**
 * Takes the cluster's own backup. It takes that of another cluster only if the repository has no third one's, and this
 * cluster has neither backups nor data. `warnings` name what it passes over.
 *
 * `findings`: one for each cluster in the repository. Throws JGD_NOT_FOUND or JGD_BACKUP_AMBIGUOUS.
 */
export function chooseBackup<T extends Candidate>(
  findings: readonly Finding<T>[],
  { clusterId, asked, hasOwnData, hintIfAbsent }: Asker,
): { readonly backup: T; readonly warnings: string[] } {
  const own = findings.find((each) => each.clusterId === clusterId)
  const chosen = own ?? (findings.length === 1 && !hasOwnData ? findings[0] : undefined)
  const others = findings.flatMap((each) => (each === chosen ? [] : (each.found ?? [])))
  const otherNames = listNames(others.map(describeWithCluster))
  if (chosen?.found !== undefined) {
    const newer = chosen.passedOver.map(({ backup, fault }) => `${describeBackup(backup)} ${fault}`)
    const warnings = [
      ...(newer.length > 0 ? [`Newer backups are passed over: ${listNames(newer, '; ')}`] : []),
      ...(others.length > 0 ? [`Backups of other clusters are passed over: ${otherNames}`] : []),
    ]
    return { backup: chosen.found, warnings }
  }
  if (others.length > 0) {
    const message = `this cluster (${clusterId.slice(0, 8)}) has no backup of ${asked} there, but others have: ${otherNames}`
    throw new JangadaError('JGD_BACKUP_AMBIGUOUS', message)
  }
  const [newest] = (chosen ?? findings[0])?.passedOver ?? []
  const detail = newest ? `; the newest one, ${describeBackup(newest.backup)}, ${newest.fault}` : ''
  const message = `the repository has no whole backup of ${asked}${detail}`
  throw new JangadaError('JGD_NOT_FOUND', message, { hint: hintIfAbsent })
}
