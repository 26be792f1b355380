/** Reads a project: its history, and the records and files of its services. */
import { JangadaError } from '../../../base/errors.ts'
import { serviceNameOf, templateOfService } from '../../../base/units/projects.ts'
import { autoscalers, projects, services } from '../../../core/records/keyspace.ts'
import { prefixEnd, type Stored } from '../../../core/records/record.ts'
import type { DeployedService, ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { CountedService } from '../../../core/records/schemas/service.ts'
import { listAll } from '../../cluster-state/follow.ts'
import {
  readLocalRecord,
  readRecord,
  type RecordReader,
} from '../../cluster-state/record-access.ts'
import { readFile } from '../../cluster-state/units.ts'
import type { ServiceSpec } from '../types.ts'

export interface ProjectState {
  readonly stored: Stored<ProjectRecord> | undefined
  readonly history: ProjectRecord['history']
  /** The number of the current revision; 0 for a project that does not exist. */
  readonly number: number
  /** The current services. Their `replicas` are those of now, which an autoscaler may have changed. */
  readonly deployed: readonly DeployedService[]
  /** By name. Includes the services that are being removed. */
  readonly records: ReadonlyMap<string, Stored<CountedService>>
}

/** The read is linearizable. */
export async function readProject(store: RecordReader, project: string): Promise<ProjectState> {
  const stored = await readRecord(store, projects, project)
  const { history = [] } = stored?.value ?? {}
  const key = `${services.prefix}${project}-`
  const { items } = await listAll(store, { key, rangeEnd: prefixEnd(key) }, 'local')
  const records = new Map<string, Stored<CountedService>>()
  for (const found of items.flatMap((item) => services.read(item) ?? [])) {
    const { value } = found
    if (value.kind === 'counted' && value.project === project)
      records.set(value.name, { ...found, value })
  }
  const deployed = (history.at(-1)?.services ?? []).map((each) => ({
    ...each,
    replicas: records.get(serviceNameOf(project, each))?.value.replicas ?? each.replicas,
  }))
  return { stored, history, number: history.at(-1)?.number ?? 0, deployed, records }
}

export const unknownProjectError = (name: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the project ${name} does not exist`, {
    hint: '"jangada compose ls" lists the projects; "jangada compose up" creates one',
  })

/** The services with their files. Rejects with JGD_CONFLICT if the history has moved on and a file is gone. */
export async function readSpecs(
  store: RecordReader,
  project: string,
  deployed: readonly DeployedService[],
): Promise<ServiceSpec[]> {
  const specs: ServiceSpec[] = []
  for (const { target, canary, ...service } of deployed) {
    const fileOf = async ({ revision }: DeployedService['target']): Promise<string> => {
      const file = await readFile(store, serviceNameOf(project, service), revision)
      if (file === undefined) throw changedMeanwhileError(project)
      return file
    }
    const others = canary && {
      canary: { replicas: canary.replicas, otherFile: await fileOf(canary.other) },
    }
    specs.push({ ...service, file: await fileOf(target), ...others })
  }
  return specs
}

export const changedMeanwhileError = (project: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', `somebody else has changed the project ${project} meanwhile`, {
    hint: 'run the command again',
  })

/** Returns the names of the services that have an autoscaler. */
export async function findAutoscaled(
  store: RecordReader,
  project: string,
  all: readonly { readonly name: string }[],
): Promise<readonly string[]> {
  const found: string[] = []
  for (const { name } of all) {
    const autoscaler = await readLocalRecord(store, autoscalers, templateOfService(project, name))
    if (autoscaler !== undefined) found.push(name)
  }
  return found
}
