/** Warns about a volume that seems to be renamed. As in Docker Compose, the new name is a new, empty volume. */
import { listNames } from '../../../base/text/text.ts'
import { firstUnitOf } from '../../../base/units/projects.ts'
import { isHostPathsVolume } from '../../../base/units/resources.ts'
import { volumes } from '../../../core/records/keyspace.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { RecordReader } from '../../cluster-state/record-access.ts'
import type { DeploymentWarning } from '../types.ts'
import type { ServiceFile } from './deployed-files.ts'
import { readProject, readSpecs } from './project-state.ts'

const volumesOf = ({ needs }: ContainerUnitSpec): string[] =>
  (needs.volumes ?? []).filter((name) => !isHostPathsVolume(name))

/** A warning for each service that gets a new volume, if the project stops using one that exists. */
export async function findVolumeWarnings(
  store: RecordReader,
  project: string,
  files: readonly ServiceFile[],
): Promise<readonly DeploymentWarning[]> {
  const wanted = new Set(files.flatMap(({ spec }) => volumesOf(spec)))
  if (wanted.size === 0) return []
  const used = await readUsedVolumes(store, project)
  if (used.isSubsetOf(wanted)) return []
  const records = await listRecords(store, volumes, 'local')
  const existing = new Set(records.map(({ value }) => value.name))
  const left = [...used.intersection(existing).difference(wanted)]
  if (left.length === 0) return []
  return files.flatMap(({ service, spec }) => {
    const added = volumesOf(spec).find((name) => !existing.has(name) && !used.has(name))
    if (added === undefined) return []
    const reason = `volume ${added} is new and empty. The data of ${listNames(left)} is kept, but no longer used. If you have only renamed a volume, roll back, or give it its earlier "name:"`
    return { service: service.name, file: spec.name, line: 0, reason }
  })
}

async function readUsedVolumes(store: RecordReader, project: string): Promise<Set<string>> {
  const { deployed } = await readProject(store, project)
  const specs = await readSpecs(store, project, deployed)
  return new Set(
    specs.flatMap((service) => {
      const parsed = parseContainerUnit(firstUnitOf(project, service), service.file)
      return parsed.ok ? volumesOf(parsed.spec) : []
    }),
  )
}
