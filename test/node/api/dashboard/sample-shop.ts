/** The Compose project of the sample cluster: a shop whose fourth revision is half rolled out. */
import { serviceNameOf } from '../../../../src/base/units/projects.ts'
import { specOf } from '../../../../src/core/compose/deployment.ts'
import { planStandalone } from '../../../../src/core/compose/standalone.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import type { ServiceStatus } from '../../../../src/core/records/schemas/service.ts'
import { deploymentOf } from '../../../../src/core/rollout/history.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { readLocalRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { clock, type Node } from '../fixture.ts'
import { rollOut } from '../rollouts.ts'

const file = `services:
  proxy:
    image: caddy:2.10
    ports: ["443:443"]
    deploy:
      replicas: 2
  web:
    # Answers only through the proxy.
    image: ghcr.io/acme/shop:\${TAG}
    environment:
      DATABASE_URL: postgres://shop:\${DB_PASSWORD}@db/shop
    healthcheck:
      test: wget -qO- localhost:3000/up
    deploy:
      replicas: 4
      update_config:
        parallelism: 1
  worker:
    image: ghcr.io/acme/shop-mailer:1.8
  db:
    image: postgres:17
    volumes: [pgdata:/var/lib/postgresql/data]
volumes:
  pgdata:
`
const web = 'shop-web@.service'

/** Writes the status of a service, as the leader would. By default, its `wanted` units are ready. */
export async function judge(
  { store }: Node,
  service: string,
  wanted: number,
  changes: Partial<ServiceStatus> = {},
): Promise<void> {
  const { value, modRevision = 0 } = {
    ...(await readLocalRecord(store, keyspace.services, service)),
  }
  const target = value?.kind === 'counted' ? value.target : value?.history.at(-1)?.version
  const success = { stable: target?.revision ?? '', finished: deploymentOf(value) }
  const status: ServiceStatus = {
    v: 1,
    service,
    observed: modRevision,
    applied: 1,
    phase: 'ready',
    counts: { wanted, updated: wanted, ready: wanted },
    ...(changes.phase === undefined ? success : changes),
  }
  store.put(keyspace.serviceStatuses.put(status, service))
}

async function deploy(node: Node, basedOn: number, tag: string) {
  const { plan } = planStandalone({
    project: 'shop',
    text: file,
    variables: { TAG: tag, DB_PASSWORD: 'swordfish' },
    options: { profiles: [], existingVolumes: new Set() },
  })
  const services = plan!.services.map((each) => specOf(plan!, each))
  await node.ask('PUT', '/v1/projects/shop', { services, basedOn, start: [] })
  return services
}

/** Creates the units, but does not place them. */
export async function deployShop(node: Node): Promise<void> {
  const services = await deploy(node, 0, '2.3.0')
  const becomeReady = async (): Promise<void> => {
    for (const each of services)
      await judge(node, serviceNameOf('shop', each), Number(each.replicas))
  }
  const wait = { unit: 'shop-web@1.service', hash: '' }
  await becomeReady()
  await deploy(node, 1, '2.4.0')
  await judge(node, web, 4, {
    phase: 'paused',
    waitsFor: { ...wait, kind: 'failure', reason: 'exit code 1' },
  })
  await node.ask('POST', '/v1/projects/shop/rollback', {})
  await rollOut(node)
  await becomeReady()
  await deploy(node, 3, '2.4.1')
  const { value: project } = (await readLocalRecord(node.store, keyspace.projects, 'shop'))!
  const { target } = project.history.at(-1)!.services.find(({ name }) => name === 'web')!
  for (const name of [1, 2, 3].map((at) => `shop-web@${at}.service`)) {
    const { value: unit } = (await readLocalRecord(node.store, keyspace.units, name))!
    node.store.put(keyspace.units.put({ ...unit, ...target }, name))
  }
  await judge(node, web, 4, {
    phase: 'progressing',
    progress: {
      sinceMs: Date.now() - 60_000,
      deadlineMs: Date.now() + 540_000,
      isStalled: false,
      mostReady: 3,
    },
    counts: { wanted: 4, updated: 3, ready: 3 },
    waitsFor: {
      ...wait,
      unit: 'shop-web@3.service',
      kind: 'start',
      reason: 'its health check has not passed',
    },
  })
  await backdate(node)
}

/** Gives the revisions and their events different authors and times. */
async function backdate({ store }: Node): Promise<void> {
  const past = (number: number) => ({
    author: { kind: 'token', name: number === 1 || number === 3 ? 'ana' : 'rui' } as const,
    atMs: clock.wallMs() - ([3e8, 78e5, 72e5, 7e4][number - 1] ?? 0),
  })
  const { value: project } = (await readLocalRecord(store, keyspace.projects, 'shop'))!
  const history = project.history.map((entry) => {
    const { author, atMs } = past(entry.number)
    return { ...entry, author, createdMs: atMs }
  })
  store.put(keyspace.projects.put({ ...project, history }, 'shop'))
  for (const { key, value } of await listRecords(store, keyspace.events, 'local')) {
    const number = /^revision (\d) of the project shop/.exec(value.message)?.[1]
    const id = key.slice(keyspace.events.prefix.length)
    if (number !== undefined)
      store.put(keyspace.events.put({ ...value, ...past(Number(number)) }, id))
  }
}
