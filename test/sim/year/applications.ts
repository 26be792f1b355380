/** What the developers do each day. Many names are new each day, so that whatever is kept by name would grow. */
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { blobImageName } from '../../../src/base/units/blobs.ts'
import { projects, services } from '../../../src/core/records/keyspace.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { jobFile, range } from '../helpers/job-helpers.ts'
import { machinesRunning, unitFile } from '../helpers/unit-helpers.ts'
import { sha256Of } from '../system-images.ts'
import { type Client, waitUntil } from './client.ts'

export const shopHost = 'shop.jangada.dev'
const buildOptions = {
  args: {},
  labels: {},
  target: '',
  baseImages: [],
  usesCache: true,
  pullsAlways: false,
}

const databaseFile = unitFile('VolumeCopies=2\nFencing=stop\nOverlayNetwork=shop:db', {
  flags: '-v data:/data',
  command: 'append 5',
})

async function upload(client: Client, text: string): Promise<string> {
  const blob = utf8(text)
  await client.request('PUT', `/v1/blobs/${sha256Of(blob)}`, blob)
  return sha256Of(blob)
}

async function deploy(
  { records }: SimulatedCluster,
  client: Client,
  project: string,
  files: readonly { name: string; file: string; replicas: number }[],
): Promise<void> {
  const stored = records.get(projects.key(project))
  await client.request('PUT', `/v1/projects/${project}`, {
    services: files.map((service) => ({ ...service, ports: [] })),
    start: files.map(({ name }) => name),
    basedOn: stored === undefined ? 0 : projects.read(stored)?.value.history.at(-1)?.number,
  })
}

/** Each version has its own built image and its own files. The database stays as it is. */
export async function deployShop(cluster: SimulatedCluster, client: Client, day: number) {
  const files = await upload(client, `files ${day}`)
  const context = await upload(client, `context ${day}`)
  const lines = await client.request<string>('POST', '/v1/builds', { ...buildOptions, context })
  const { digest } = JSON.parse(lines.trim().split('\n').at(-1)!) as { digest: string }
  const web = unitFile(`OverlayNetwork=shop:web\nServiceHost=${shopHost}:80`, {
    flags: `--label day=${day} --secret password --mount type=blob,source=${files},target=/www,readonly`,
    image: blobImageName('shop', 'amd64', digest),
    command: `sh -c "echo version ${day}; sleep 100000"`,
  })
  await deploy(cluster, client, 'shop', [
    { name: 'db', file: databaseFile, replicas: 1 },
    { name: 'web', file: web, replicas: 2 },
  ])
}

/** A project with its own network and host name. */
export async function deployPreview(cluster: SimulatedCluster, client: Client, day: number) {
  const name = `preview${day}`
  const file = unitFile(`OverlayNetwork=${name}:web\nServiceHost=${name}.jangada.dev:80`, {
    command: `sh -c "echo ${name}; sleep 100000"`,
  })
  await deploy(cluster, client, name, [{ name: 'web', file, replicas: 1 }])
  const unit = `${name}-web@1.service`
  await waitUntil(cluster, `${unit} runs`, () => machinesRunning(cluster, unit).length === 1)
  await client.request('GET', `/v1/logs?unit=${unit}`)
}

/** It goes before the night, because the last backup that has a project stays for good. */
export async function removePreview(cluster: SimulatedCluster, client: Client, day: number) {
  await client.request('DELETE', `/v1/projects/preview${day}`)
  const key = services.key(`preview${day}-web@.service`)
  await waitUntil(cluster, 'the preview is gone', () => cluster.records.get(key) === undefined)
}

/** Some batches fail. Each is removed after two days. */
export async function startBatch(client: Client, day: number): Promise<void> {
  const file = jobFile(`echo row; exit ${day % 5 === 0 ? 1 : 0}`)
  const job = { file, table: range(2), attempts: 1, retentionMs: 2 * 86_400_000 }
  await client.request('PUT', `/v1/jobs/batch${day}`, job)
}

/** A key whose lease nobody renews. */
export async function takeLock(client: Client, day: number): Promise<void> {
  const { id } = await client.request<{ id: string }>('POST', '/v1/kv/leases', { ttlMs: 3_600_000 })
  await client.request('PUT', `/v1/kv?key=/locks/${day}`, { value: 'held', lease: id })
}

export const untilDeployed = (cluster: SimulatedCluster, day: number): Promise<void> =>
  waitUntil(cluster, `the versions of day ${day} run`, () => {
    const running = cluster.machines.flatMap(({ engine }) => engine.running)
    return running.filter(({ labels }) => labels['day'] === String(day)).length === 2
  })
