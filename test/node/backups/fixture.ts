/** Requests about backups to a simulated cluster. */
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import type { BackupSettings, BackupTarget } from '../../../src/core/records/schemas/backup.ts'
import type { AddedBackupTarget, BackupTaskRow } from '../../../src/node/api/cluster/backups.ts'
import { type Backup, backupsOf, type Manifest } from '../../../src/node/backups/manifests.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'

export const url = 's3://backups'
const s3 = { endpoint: 'https://s3.test', region: '', keyId: 'ada', secretKey: 'opensesame' }
export const source = { url, passphrase: 'correct horse', s3 }
const keep = { last: 9, daily: 0, weekly: 0, monthly: 0 }
export const settings = { cron: '0 3 * * *', timeZone: 'UTC', keep, volumes: ['*'], excluded: [] }

export const addTarget = (
  cluster: SimulatedCluster,
  changes: Partial<BackupSettings> = {},
  to: object = source,
): Promise<AddedBackupTarget> =>
  request(cluster, 'POST', '/v1/backup/targets', {
    source: to,
    settings: { ...settings, ...changes },
  })

export const statusOf = (cluster: SimulatedCluster) =>
  request<{ targets: BackupTarget[]; task?: BackupTaskRow }>(cluster, 'GET', '/v1/backup')

export const startTask = (cluster: SimulatedCluster, asked: object, from: object = source) =>
  request<BackupTaskRow>(cluster, 'POST', '/v1/backup/task', { source: from, request: asked })

/** Runs the cluster until its task meets the condition, by default until it has ended. */
export async function untilTask(
  cluster: SimulatedCluster,
  isDone = (task: BackupTaskRow): boolean => task.endedMs !== undefined,
): Promise<BackupTaskRow> {
  let task: BackupTaskRow | undefined
  for (let round = 0; round < 1000; round += 1) {
    await cluster.runFor(200)
    task = (await statusOf(cluster).catch(() => undefined))?.task
    if (task !== undefined && isDone(task)) return task
  }
  throw new Error(`the task stays at ${JSON.stringify(task)}`)
}

export async function runTask(cluster: SimulatedCluster, asked: object, from: object = source) {
  await startTask(cluster, asked, from)
  return untilTask(cluster)
}

export const backUp = (cluster: SimulatedCluster) => runTask(cluster, { kind: 'backup' })

export const snapshotsIn = ({ repositories }: SimulatedCluster) =>
  repositories.all.get(url)?.snapshots ?? []

export const backupsIn = (cluster: SimulatedCluster): Backup[] => backupsOf(snapshotsIn(cluster))

export function textOf(cluster: SimulatedCluster, id: string | undefined): string {
  const { chunks = [] } = snapshotsIn(cluster).find((each) => each.id === id) ?? {}
  return chunks.map(fromUtf8).join('')
}

export const newestManifest = (cluster: SimulatedCluster): Manifest =>
  JSON.parse(textOf(cluster, backupsIn(cluster)[0]?.id)) as Manifest

/** The operations on volumes that hold data or volumes. */
export const openOperations = ({ records }: SimulatedCluster) =>
  records.volumeOperations.values.filter(({ phase }) => !['done', 'failed'].includes(phase))

export async function alertsOf(cluster: SimulatedCluster): Promise<string[]> {
  const { alerts } = await request<{ alerts: { rule: string }[] }>(cluster, 'GET', '/v1/alerts')
  return alerts.map(({ rule }) => rule).filter((rule) => rule.includes('Backup'))
}
