/** A cluster in which the token for `shop` has neighbours, whose names all begin with `shop`. */
import type { Test } from 'tap'
import { toBase64, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { scheduledJobName } from '../../../../src/base/units/schedules.ts'
import { schedules, units } from '../../../../src/core/records/keyspace.ts'
import {
  commitAndAwaitApplied,
  readRecord,
} from '../../../../src/node/cluster-state/record-access.ts'
import { decideStart } from '../../../../src/node/workloads/jobs/decisions.ts'
import { firstAttempt, unitOf } from '../../../../src/node/workloads/jobs/instance-units.ts'
import type { ServiceSpec } from '../../../../src/node/workloads/types.ts'
import { memoryBlobs } from '../../workloads/jobs/memory-blobs.ts'
import { ids, machine, makeNode, type Node, unitFile } from '../fixture.ts'
import { startRollouts } from '../rollouts.ts'
import { ana } from '../../../support/site-routes.ts'

export type Client = Pick<Node, 'ask'>

/** `lines` belong to `[X-Fleet]`, unless one of them begins another section. */
export const spread = (flags: string, ...lines: readonly string[]): string =>
  unitFile(`${flags} busybox true`, `[X-Fleet]\nOrderScope=cluster\n${lines.join('\n')}\n`)

export const service = (name: string, file: string, replicas = 1): ServiceSpec => ({
  name,
  file,
  replicas,
  ports: [],
})

export const scheduled = (name: string, file: string): ServiceSpec => ({
  ...service(name, file, 0),
  schedule: { cron: '@daily' },
})

/** Deploys the services in place of those that the project has. */
export async function deploy({ ask }: Client, project: string, services: readonly ServiceSpec[]) {
  const basedOn: number = (await ask('GET', `/v1/projects/${project}/inputs`)).value.number
  return ask('PUT', `/v1/projects/${project}`, { services, basedOn, start: [] })
}

export async function storeSecret({ ask }: Client, project: string): Promise<string> {
  const secrets = [{ name: 'key', value: toBase64(utf8(ana)) }]
  return (await ask('POST', `/v1/projects/${project}/secrets`, { secrets })).value.names[0]
}

export async function clientFor(node: Node, limits: object): Promise<Client> {
  const token = { role: 'deploy', ttlMs: 3_600_000, ...limits }
  const bearer: string = (await node.ask('POST', '/v1/tokens', token)).value.token
  return { ask: (method, path, body) => node.ask(method, path, body, { listener: 'tls', bearer }) }
}

/** A cluster without units. `ci` has the token for `shop`. */
export async function emptyCluster(
  t: Test,
  changes: Parameters<typeof makeNode>[0] = {},
): Promise<{ node: Node; ci: Client }> {
  const blobs = { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 }
  const node = startRollouts(t, await makeNode({ blobs, ...changes }))
  node.store.put(machine(ids.n1, 'n1'))
  return { node, ci: await clientFor(node, { project: 'shop' }) }
}

const dueMs = Date.UTC(2030, 0, 1)
/** How the name of the job of `startRun` ends. */
export const runSuffix = scheduledJobName('', dueMs)

/** Starts a run of the schedule, as the leader does. Resolves with the name of its unit. */
export async function startRun({ context, store }: Node, schedule: string): Promise<string> {
  const record = (await readRecord(store, schedules, schedule))?.value
  if (record === undefined) throw new Error(`there is no schedule ${schedule}`)
  const { spec, permissions, project } = record
  const name = scheduledJobName(schedule, dueMs)
  const fields = { name, spec, permissions, schedule, ...(project && { project }) }
  const { job } = await commitAndAwaitApplied(store, () => decideStart(context, fields))
  const instance = firstAttempt(job, '1.1', [{ row: 1, values: {} }])
  const unit = unitOf(job, `${name}@1.service`, instance, { desired: 'launched', submittedMs: 0 })
  store.put(units.put(unit, unit.name))
  return unit.name
}
