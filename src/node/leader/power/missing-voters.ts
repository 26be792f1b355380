/** Finds the machines to wake so that the cluster can reach its configured number of voters again. */
import { admissions, votingPreferences } from '../../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import { isEligibleVoter } from '../voters/voters.ts'

/**
 * For each missing voter, returns one machine that is off and is allowed to vote. Standbys and waking machines count as
 * voters, so nothing is woken while a standby can fill the gap. `isWakeable` excludes machines that no Wake-on-LAN
 * packet can reach.
 */
export async function findVotersToWake(
  store: RecordReader,
  machines: readonly MachineRecord[],
  settings: ClusterSettingsRecord,
  isWakeable: (id: string) => boolean,
): Promise<readonly MachineRecord[]> {
  const take = async (count: number, from: readonly MachineRecord[]): Promise<MachineRecord[]> => {
    const taken: MachineRecord[] = []
    for (const machine of from) {
      if (taken.length >= count) break
      if (await mayVote(store, machine, settings)) taken.push(machine)
    }
    return taken
  }
  // This filter only saves reads. A machine writes its own record, so `mayVote` checks the admission record instead of
  // trusting `roleCeiling`.
  const claimedVoters = machines.filter(({ roleCeiling }) => roleCeiling === 'voter')
  const running = claimedVoters.filter(({ status, power }) =>
    status === 'ready' ? power === undefined : status === 'lost' && power?.state === 'waking',
  )
  // Do not wake a drained machine: the operator who drained it is probably working on it.
  const off = claimedVoters.filter(
    ({ id, status, power, drain }) =>
      status === 'lost' && power?.state === 'off' && drain === undefined && isWakeable(id),
  )
  if (off.length === 0) return []
  return take(settings.voters - (await take(settings.voters, running)).length, off)
}

async function mayVote(
  store: RecordReader,
  machine: MachineRecord,
  settings: ClusterSettingsRecord,
): Promise<boolean> {
  const admission = await readLocalRecord(store, admissions, machine.id)
  const voting = await readLocalRecord(store, votingPreferences, machine.id)
  return (
    isEligibleVoter(machine, admission?.value, settings) && voting?.value.preference !== 'worker'
  )
}
