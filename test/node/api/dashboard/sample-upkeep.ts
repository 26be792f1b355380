/** Adds backups, an upgrade, a rolling reboot and a scheduled service to the sample cluster. */
import { scheduledJobName } from '../../../../src/base/units/schedules.ts'
import { specOf } from '../../../../src/core/compose/deployment.ts'
import { planStandalone } from '../../../../src/core/compose/standalone.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import type { BackupTarget, BackupTask } from '../../../../src/core/records/schemas/backup.ts'
import type { RebootRecord, UpgradeRecord } from '../../../../src/core/records/schemas/upgrade.ts'
import { readLocalRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { clock, type Node } from '../fixture.ts'
import { putJob } from '../sample-jobs.ts'
import { idOf } from './sample-cluster.ts'
import { judge } from './sample-shop.ts'

const hoursAgo = (hours: number): number => Math.round(clock.wallMs() - hours * 3_600_000)

export function sampleTarget(volumes: string[], changes: Partial<BackupTarget> = {}): BackupTarget {
  const keep = { last: 3, daily: 7, weekly: 4, monthly: 6 }
  return {
    v: 1,
    url: 's3://vault/shop',
    settings: {
      cron: '0 3 * * *',
      timeZone: 'UTC',
      keep,
      volumes: ['*'],
      excluded: ['*:/srv/cache'],
    },
    sealed: '',
    activeSinceMs: 1,
    handledRanges: [],
    dueMs: hoursAgo(-17),
    success: { startedMs: hoursAgo(7.1), endedMs: hoursAgo(7), revision: 1, volumes },
    verification: { dueMs: hoursAgo(-90), succeededMs: hoursAgo(78) },
    ...changes,
  }
}

/** The backups lack the volume `db`. The second target has failed, and gets another backup now. */
export function addBackups({ store }: Node): void {
  const url = 'sftp://backup@vault.example.com/srv/shop'
  const failure = { code: 'JGD_BACKUP_TARGET', message: 'vault.example.com refuses the connection' }
  const task: BackupTask = {
    v: 1,
    id: 't',
    kind: 'backup',
    url,
    isPinned: false,
    attempts: 1,
    startedMs: hoursAgo(0.05),
    step: 'storing shop_pgdata',
    bytes: 7e8,
    restored: [],
    notes: [],
  }
  store.put(
    keyspace.backupTargets.put(sampleTarget(['shop_pgdata', 'shop_uploads']), 'a'),
    keyspace.backupTargets.put(sampleTarget([], { url, failure, dueMs: hoursAgo(1) }), 'b'),
    keyspace.backupTasks.put(task, 'current'),
  )
}

/** Has upgraded three machines, and has failed on the fourth. */
export async function addUpgrade({ store }: Node): Promise<void> {
  const to = { sha256: 'b'.repeat(64), version: '0.7.0', featureLevel: 1 }
  const upgrade: UpgradeRecord = {
    v: 1,
    from: { sha256: 'a'.repeat(64), version: '0.6.2', featureLevel: 1 },
    to,
    state: 'failed',
    reason: 'n2 has no space for the binary',
    machine: idOf(2),
    attempt: 1,
    absent: [idOf(12)],
    source: idOf(1),
    intervalMs: 10_000,
    startedMs: hoursAgo(0.2),
  }
  store.put(keyspace.upgrades.put(upgrade, 'current'))
  for (const machine of [5, 9, 1].map(idOf)) {
    const { value } = (await readLocalRecord(store, keyspace.machines, machine))!
    store.put(
      keyspace.machines.put({ ...value, version: to.version }, machine),
      keyspace.upgradedMachines.put({ v: 1, machine, sha256: to.sha256, atMs: 1 }, machine),
    )
  }
}

/** The machine with this number has been told to reboot, and has gone silent. */
export async function addReboot(
  { store }: Node,
  number: number,
  changes: Partial<RebootRecord> = {},
): Promise<void> {
  const machine = idOf(number)
  const { value } = (await readLocalRecord(store, keyspace.machines, machine))!
  const reboot: RebootRecord = {
    v: 1,
    state: 'running',
    reason: '',
    waiting: [machine, idOf(1)],
    rebooted: [7, 8].map(idOf),
    skipped: [{ id: idOf(6), reason: 'it is switched off' }],
    machine,
    turn: { stage: 'reboot', bootId: 'before', units: [] },
    units: [],
    sets: [],
    attempt: 1,
    absent: [],
    startedMs: hoursAgo(0.1),
    ...changes,
  }
  store.put(
    keyspace.reboots.put(reboot, 'current'),
    keyspace.machines.put({ ...value, status: 'lost', bootId: 'before' }, machine),
  )
}

const reportsFile = `services:
  daily:
    image: reports:3
    volumes: [/srv/reports:/out, /srv/cache:/cache]
    x-schedule: { cron: '0 1 * * *', time-zone: Europe/Lisbon }
`

/** The project `reports` has only a scheduled service, whose last run has succeeded. */
export async function addScheduledService(node: Node): Promise<void> {
  const options = { profiles: [], existingVolumes: new Set<string>() }
  const { plan } = planStandalone({ project: 'reports', text: reportsFile, variables: {}, options })
  const services = plan!.services.map((each) => specOf(plan!, each))
  await node.ask('PUT', '/v1/projects/reports', { services, basedOn: 0, start: [] })
  await judge(node, 'reports-daily@.service', 0, { phase: 'stopped' })
  const name = 'reports-daily'
  const scheduledMs = hoursAgo(9.1)
  const job = scheduledJobName(name, scheduledMs)
  putJob(node, job, {
    total: 1,
    done: 1,
    state: 'succeeded',
    startedMs: scheduledMs,
    endedMs: hoursAgo(9),
  })
  const lastRun = { scheduledMs, outcome: 'started', reason: '' } as const
  node.store.put(
    keyspace.scheduleStatuses.put({ v: 1, handledRanges: [], jobs: [job], lastRun }, name),
  )
}
