import type { MachineId } from '../../base/ids.ts'
import { machines } from '../../core/records/keyspace.ts'
import type { Clock } from '../../ports/clock.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'

interface Node {
  readonly clock: Clock
  readonly store: RecordReader
  readonly machineId: MachineId
}

/** This node's wall time. If its clock is known to be wrong, the error is subtracted. */
export async function clusterWallMs({ clock, store, machineId }: Node): Promise<number> {
  const machineRecord = await readLocalRecord(store, machines, machineId)
  const clockCondition = machineRecord?.value.conditions?.find(({ type }) => type === 'ClockInSync')
  return Math.max(0, clock.wallMs() - (clockCondition?.clockAheadMs ?? 0))
}
