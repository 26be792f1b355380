/** Records in a revision the digest of the image that its first working container has run. */
import { hasCompleted, isActiveAndHealthy } from '../../../base/units/run.ts'
import { pointerOn } from '../../../base/units/services.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { RevisionRecord, ServiceStatus } from '../../../core/records/schemas/service.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { ServiceSituation, UnitSituation } from '../../../core/rollout/types.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { pinnableImageIn } from '../../cluster-state/unit-files.ts'

/** In other states, a machine may describe the container of an earlier revision, or an image that does not work. */
const hasWorked = (state: UnitStateRecord): boolean =>
  state.fileError === undefined &&
  (isActiveAndHealthy(state) || (hasCompleted(state) && state.final === true))

/**
 * Returns the revisions that get their image now, with their new values. Only a machine on which the revision is placed
 * has a say, and it chooses only the digest: the file names the repository.
 */
export function withFirstImages(
  model: Pick<ClusterModel, 'revisions'>,
  service: string,
  units: readonly UnitSituation[],
): readonly Stored<RevisionRecord>[] {
  const reports = new Map<string, { readonly digest: string; readonly id: string }>()
  for (const { record, copies } of units) {
    for (const { machine, placement, state } of copies) {
      if (record === undefined || state?.registryDigest === undefined) continue
      const { revision = '', hash } = pointerOn(record, machine)
      const isPlaced = placement?.hash === hash && placement.displaced === undefined
      if (isPlaced && state.hash === hash && hasWorked(state))
        reports.set(revision, { digest: state.registryDigest, id: state.imageDigest })
    }
  }
  return [...reports].flatMap(([revision, report]) => {
    const found = model.revisions.get(service, revision)
    if (found === undefined || found.value.image !== undefined) return []
    const name = pinnableImageIn(service, found.value.file)
    return name === undefined
      ? []
      : { ...found, value: { ...found.value, image: { name, ...report } } }
  })
}

/** Adds the digest of the service's current revision to its status. */
export function withDigest(
  model: Pick<ClusterModel, 'revisions'>,
  { name, record }: ServiceSituation,
  status: ServiceStatus,
): ServiceStatus {
  const current = record?.kind === 'counted' ? record.target : record?.history.at(-1)?.version
  const image = current && model.revisions.get(name, current.revision)?.value.image
  return image === undefined ? status : { ...status, registryDigest: image.digest }
}
