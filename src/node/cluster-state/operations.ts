/** Reads from this node's copy which drains, moves and backups are in progress, and how far they are. */
import { shellSafeMachineName } from '../../base/machines/argument.ts'
import type { RunningOperation } from '../../core/alerts/rule.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import { isMovedByDrain, isJobInstance } from './drain-progress.ts'
import { listRecords } from './follow.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'
import { readUnit } from './units.ts'

export const readOperations = async (
  store: RecordReader,
  machines: readonly MachineRecord[],
): Promise<readonly RunningOperation[]> => [
  ...(await readDrains(store, machines)),
  ...(await readVolumeOperations(store, machines)),
  ...(await readBackupTask(store)),
]

/** An upgrade watches its own drains. */
async function readDrains(store: RecordReader, machines: readonly MachineRecord[]) {
  const found: RunningOperation[] = []
  for (const machine of machines) {
    const { id, name, status, drain } = machine
    if (drain === undefined || drain.byUpgrade || status !== 'ready') continue
    const placed = await listRecords(store, keyspace.placements, 'local', { under: [id] })
    for (const { value } of placed) {
      const unit = (await readUnit(store, value.unit))?.value
      if (!isMovedByDrain(unit) || unit.desired !== 'launched' || isJobInstance(unit)) continue
      found.push({
        stage: `drain:${id}:${placed.length}`,
        title: `the drain of ${name}`,
        sinceMs: drain.sinceMs,
        next: `jangada machine show ${shellSafeMachineName(machine)}`,
        machine: { id, name },
      })
      break
    }
  }
  return found
}

/** In these phases, the data has arrived, or never will. */
const lastPhases: readonly string[] = ['starting', 'ready', 'done', 'failed']

async function readVolumeOperations(store: RecordReader, machines: readonly MachineRecord[]) {
  const found: RunningOperation[] = []
  for (const { value } of await listRecords(store, keyspace.volumeOperations, 'local')) {
    const { id, kind, phase, to, startedMs, backupTask } = value
    if (lastPhases.includes(phase) || backupTask !== undefined) continue
    const report = await readLocalRecord(store, keyspace.volumeStores, to)
    const bytes = report?.value.steps.find(({ operation }) => operation === id)?.bytes ?? 0
    const name = machines.find((each) => each.id === to)?.name ?? to
    const place = `${kind === 'export' ? 'from' : 'to'} ${name}`
    found.push({
      stage: `volume:${id}:${phase}:${bytes}`,
      title: `the ${kind === 'pool' ? 'move' : kind} of a volume ${place}`,
      sinceMs: startedMs,
      next: 'jangada volume ls',
    })
  }
  return found
}

const taskTitles = {
  backup: 'the backup',
  verify: 'the verification of a backup',
  restore: 'the restore of a backup',
} as const

async function readBackupTask(store: RecordReader): Promise<RunningOperation[]> {
  const task = (await readLocalRecord(store, keyspace.backupTasks, 'current'))?.value
  if (task === undefined || task.endedMs !== undefined) return []
  const stage = `backup:${task.id}:${task.bytes}`
  return [
    { stage, title: taskTitles[task.kind], sinceMs: task.startedMs, next: 'jangada backup ls' },
  ]
}
