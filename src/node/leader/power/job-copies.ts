/**
 * Keeps two machines on while a job runs, because each result of a job must be stored on two machines before it counts
 * as done.
 */
import { jobStatuses, machines } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'

const canHoldResults = (machine: MachineRecord | undefined): boolean =>
  machine?.status === 'ready' && machine.power === undefined

async function findRunningJob(store: RecordReader): Promise<string | undefined> {
  const statuses = await listRecords(store, jobStatuses, 'local')
  return statuses.find(({ value }) => value.state === 'running')?.value.name
}

/**
 * Returns a running job that needs `machine` to stay on to store its results (`PowerFacts.job`). Lists all machines
 * only if a job runs and fewer than two other members can hold results.
 */
export async function findJobThatNeeds(
  store: RecordReader,
  machine: MachineRecord,
  memberMachines: readonly string[],
): Promise<string | undefined> {
  if (machine.status !== 'ready') return undefined
  const hasTwoOthers = (stored: readonly (Stored<MachineRecord> | undefined)[]): boolean => {
    const others = stored.filter((each) => each?.value.id !== machine.id)
    return others.filter((each) => canHoldResults(each?.value)).length >= 2
  }
  const members = memberMachines.map((id) => readLocalRecord(store, machines, id))
  if (hasTwoOthers(await Promise.all(members))) return undefined
  const job = await findRunningJob(store)
  if (job === undefined) return undefined
  return hasTwoOthers(await listRecords(store, machines, 'local')) ? undefined : job
}

/**
 * Returns a running job and a machine to wake for it. Machines with a disk are preferred. Undefined while at least two
 * machines are ready or waking. `isWakeable` excludes machines that no Wake-on-LAN packet can reach.
 */
export async function findMachineToWakeForJob(
  store: RecordReader,
  all: readonly MachineRecord[],
  isWakeable: (id: string) => boolean,
): Promise<{ readonly job: string; readonly machine: string } | undefined> {
  const running = all.filter(({ status, power }) => status === 'ready' || power?.state === 'waking')
  if (running.length >= 2) return undefined
  // Do not wake a drained machine: the operator who drained it is probably working on it.
  const off = all.filter(
    ({ id, status, power, drain }) =>
      status === 'lost' && power?.state === 'off' && drain === undefined && isWakeable(id),
  )
  const chosen = off.find(({ durable }) => durable) ?? off[0]
  if (chosen === undefined) return undefined
  const job = await findRunningJob(store)
  return job === undefined ? undefined : { job, machine: chosen.id }
}
