/** `up --canary N`: only the first N containers of each changed service get the new unit file. */
import { unitsOfService } from '../../../base/units/projects.ts'
import { changesNetwork, isSpreadFile } from '../../../core/compose/unit-file.ts'
import type { ServiceRecord } from '../../../node/api/projects/response-schemas.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { usageError } from '../command.ts'

/**
 * Returns `services` with canaries. A service that is new or global, or has at most `count` containers, gets no
 * canaries: all its containers are updated. Throws JGD_USAGE.
 */
export function withCanaries(
  services: readonly ServiceRecord[],
  current: readonly ServiceRecord[],
  count: number,
): readonly ServiceRecord[] {
  if (count === 0) throw usageError('--canary needs at least 1 container')
  return services.map((service) => {
    const { name, file, replicas } = service
    const running = current.find((each) => each.name === name)
    const otherFile = running?.canary?.otherFile ?? running?.file ?? file
    const isWhole = replicas === 'global' || running?.replicas === 'global' || replicas <= count
    if (isWhole || otherFile === file) return service
    if (changesNetwork(otherFile, file) || isSpreadFile(otherFile) !== isSpreadFile(file))
      throw usageError(
        `the networks of ${name} change, so its containers cannot be updated separately`,
        'leave out --canary',
      )
    return { ...service, canary: { replicas: count, otherFile } }
  })
}

/** Whether the unit's old container still runs, while its update waits. */
export const runsEarlierVersion = ({ sub, containerId }: UnitRow): boolean =>
  containerId !== undefined && (sub === 'waiting' || sub === 'pulling')

/**
 * Throws JGD_USAGE if a service gets canaries before its previous update has finished. Otherwise its remaining
 * containers would continue that previous update, whose version may be broken. `rows` are the project's units.
 */
export function requireFinishedUpdates(
  project: string,
  { before, after }: Readonly<Record<'before' | 'after', readonly ServiceRecord[]>>,
  rows: readonly UnitRow[],
): void {
  const outdated = rows.filter(runsEarlierVersion)
  for (const service of after) {
    const { name, canary } = service
    if (canary === undefined || before.find((each) => each.name === name)?.canary) continue
    const others = unitsOfService(project, service).slice(canary.replicas)
    if (!outdated.some((row) => others.includes(row.name))) continue
    throw usageError(
      `the last update of ${name} has not finished, so the containers other than the canaries would still get its version`,
      'wait for that update, undo it with "jangada compose rollback", or leave out --canary',
    )
  }
}

export const canaryLines = (services: readonly ServiceRecord[]): readonly string[] =>
  services.flatMap(({ name, replicas, canary }) =>
    canary === undefined || canary.replicas >= Number(replicas)
      ? []
      : `${name}: ${canary.replicas} of ${replicas} containers run the new version. To update the others: jangada compose up; to undo: jangada compose rollback, with --to if the project has changed since`,
  )
