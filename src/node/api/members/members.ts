/** The routes that list the Raft members, set which machines should vote, and transfer leadership. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { machineId } from '../../../base/ids.ts'
import { votingPreferences } from '../../../core/records/keyspace.ts'
import type { VotingRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { largestOdd } from '../../../core/voters/view.ts'
import { type ClusterRecords, noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { putEvent, reportAction } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { commitAndAwaitApplied, readRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import {
  type MemberDetails,
  type MembersResponse,
  membersResponseSchema,
  type PreferenceResponse,
  preferenceResponseSchema,
  type RolePreference,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { findMachine } from '../machines/find-machine.ts'
import { memberRows, stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import { type Route, route } from '../route.ts'
import { leaderResponseSchema } from '../operation-response-schemas.ts'

const transferSchema = Type.Object({
  machine: Type.String({ maxLength: 256, description: 'The name or id of a machine.' }),
})
const preferenceSchema = Type.Object({
  preference: Type.Enum(['auto', 'voter', 'worker', 'as-is'], {
    description: '`as-is` pins the current role.',
  }),
  force: Type.Optional(
    Type.Boolean({
      description: 'Accept that the cluster would tolerate fewer failures afterwards.',
    }),
  ),
})

export const memberRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/members',
    access: 'monitor',
    schema: {
      operationId: 'listMembers',
      summary: 'Lists the members of the Raft group',
      responses: { 200: membersResponseSchema },
    },
    handler: () => listMembers(context),
  }),
  route({
    method: 'POST',
    url: '/v1/members/:machine/preference',
    access: 'admin',
    schema: {
      operationId: 'setRolePreference',
      summary: 'Sets whether a machine should vote',
      body: preferenceSchema,
      responses: { 200: preferenceResponseSchema },
    },
    handler: ({ params: { machine }, body }) => setPreference(context, machine, body),
  }),
  route({
    method: 'POST',
    url: '/v1/leader/transfer',
    access: 'admin',
    schema: {
      operationId: 'transferLeadership',
      summary: 'Transfers leadership to a voter',
      body: transferSchema,
      responses: { 200: leaderResponseSchema },
    },
    handler: ({ body: { machine } }) => transfer(context, machine),
  }),
]

async function listMembers(context: ApiContext): Promise<MembersResponse> {
  const view = await readMemberView(context)
  const records = await readCluster(context.store, 'local', noUnits)
  const preferences = await readPreferences(context.store)
  const members = memberRows(records, view).map((row): MemberDetails => {
    const status = records.machines.get(row.machineId)?.status ?? 'left'
    return { ...row, status, preference: preferences.get(row.machineId) ?? 'auto' }
  })
  return { revision: records.revision, stale: stalenessOf(view), members }
}

/** The voting preferences by machine. If a machine has no entry, the cluster decides whether that machine votes. */
export async function readPreferences(
  store: Pick<StoreAccess, 'range'>,
): Promise<ReadonlyMap<string, VotingRecord['preference']>> {
  const preferences = await listRecords(store, votingPreferences, 'local')
  return new Map(preferences.map(({ value: { machineId: id, preference } }) => [id, preference]))
}

function setPreference(
  context: ApiContext,
  text: string,
  { preference: requested, force = false }: Type.Static<typeof preferenceSchema>,
): Promise<PreferenceResponse> {
  return commitAndAwaitApplied(context.store, async () => {
    const records = await readCluster(context.store, 'linearizable', noUnits)
    const machine = findMachine(records, text)
    const { id, name } = machine
    const rows = memberRows(records, await context.store.view())
    const role = rows.find((row) => row.machineId === id)?.role ?? 'worker'
    const asItIs = role === 'voter' ? 'voter' : 'worker'
    const preference = requested === 'as-is' ? asItIs : requested
    if (preference === 'voter') requireAbleToVote(records, machine)
    if (preference === 'worker' && role === 'voter' && !force) {
      const voters = rows.filter((row) => row.role === 'voter').length
      requireReplacement(records, machine, voters, await readPreferences(context.store))
    }
    const storedPreference = await readRecord(context.store, votingPreferences, id)
    const value: PreferenceResponse = { id, name, preference, role }
    if ((storedPreference?.value.preference ?? 'auto') === preference)
      return { compare: [], then: [], value }
    const key = votingPreferences.key(id)
    const record = { v: 1, machineId: id, setMs: context.clock.wallMs() } as const
    const message = `${name}: ${preferenceTexts[preference]}`
    return {
      compare: [unchanged(key, storedPreference)],
      then: [
        preference === 'auto'
          ? { kind: 'delete', key }
          : votingPreferences.put({ ...record, preference }, id),
        putEvent(context, {
          kind: 'member.voting-changed',
          severity: 'info',
          message,
          machine: id,
        }),
      ],
      value,
    }
  })
}

const preferenceTexts: Readonly<Record<RolePreference, string>> = {
  auto: 'the cluster chooses whether it votes',
  voter: 'it should vote',
  worker: 'it should not vote',
}

function requireAbleToVote(
  records: ClusterRecords,
  { id, name, roleCeiling, durable }: MachineRecord,
): void {
  if (roleCeiling !== 'voter') {
    throw new JangadaError('JGD_CONFLICT', `${name} was admitted as a worker and may not vote`, {
      hint: `allow it to vote: jangada machine admit ${id} --voter`,
    })
  }
  if (!durable && records.settings?.disklessVoters !== true) {
    throw new JangadaError('JGD_CONFLICT', `${name} keeps its state in memory and may not vote`, {
      hint: 'promote a machine with a disk, or allow it: see --diskless in "jangada cluster quorum --help"',
    })
  }
}

/** Throws JGD_CONFLICT when the cluster would have fewer voters without this machine. */
export function requireReplacement(
  records: ClusterRecords,
  leaving: MachineRecord,
  voters: number,
  preferences: ReadonlyMap<string, RolePreference>,
): void {
  const candidates = [...records.machines.values()].filter(
    ({ id, status, roleCeiling, durable }) =>
      id !== leaving.id &&
      status === 'ready' &&
      roleCeiling === 'voter' &&
      (durable || records.settings?.disklessVoters === true) &&
      preferences.get(id) !== 'worker',
  )
  const votersAfterwards = largestOdd(
    Math.min(records.settings?.voters ?? voters, candidates.length),
  )
  if (votersAfterwards >= voters) return
  throw new JangadaError(
    'JGD_CONFLICT',
    `no other machine can replace ${leaving.name} as voter: the cluster would have ${votersAfterwards} instead of ${voters} voters (the number is always odd)`,
    { hint: 'join another machine that may vote first, or use --force' },
  )
}

async function transfer(context: ApiContext, machine: string) {
  const records = await readCluster(context.store, 'local', noUnits)
  const { id, name, status } = findMachine(records, machine)
  const rows = memberRows(records, await context.store.view())
  const member = rows.find((row) => row.machineId === id && row.role === 'voter')
  if (member === undefined) {
    throw new JangadaError('JGD_CONFLICT', `${name} is not a voter, so it cannot lead`, {
      hint: `the voters are ${rows
        .filter((row) => row.role === 'voter')
        .map((row) => row.name)
        .join(', ')}`,
    })
  }
  if (!member.isLeader) {
    // The leader accepts no writes while it waits for its successor.
    if (status === 'lost') {
      throw new JangadaError('JGD_CONFLICT', `${name} is lost, so it cannot lead`, {
        hint: 'choose a voter that is ready: jangada machines',
      })
    }
    await context.transferLeader(machineId(id))
    const message = `leadership was transferred to ${name}`
    await reportAction(context, { kind: 'leader.transfer', severity: 'info', message, machine: id })
  }
  return { machine: id, name, memberId: member.id }
}
