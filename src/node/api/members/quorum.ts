/** The routes of `/v1/quorum`: read the state of the quorum, and change the voter settings. */
import * as Type from 'typebox'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { firstFeatureLevel } from '../../../core/records/features.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import type { Operation } from '../../../core/store/types.ts'
import { describeQuorum, type QuorumMember } from '../../../core/voters/quorum.ts'
import { majorityOf } from '../../../core/voters/view.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { commitAndAwaitApplied, readRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { MemberReport, QuorumReport } from '../../leader/voters/quorum-report.ts'
import {
  type MemberRow,
  type QuorumResponse,
  quorumResponseSchema,
  type QuorumRow,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { memberRows, stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import { type Route, route } from '../route.ts'

const votingSchema = Type.Object({
  voters: Type.Optional(
    Type.Union([Type.Literal(1), Type.Literal(3), Type.Literal(5), Type.Literal(7)]),
  ),
  diskless: Type.Optional(
    Type.Boolean({ description: 'Whether machines that keep their state in memory may vote.' }),
  ),
})
const defaultVoters = 3

export const quorumRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/quorum',
    access: 'monitor',
    schema: {
      operationId: 'getQuorum',
      summary: 'The state of the quorum',
      responses: { 200: quorumResponseSchema },
    },
    handler: () => readQuorum(context),
  }),
  route({
    method: 'PATCH',
    url: '/v1/quorum',
    access: 'admin',
    schema: {
      operationId: 'changeQuorum',
      summary: 'Sets the number of voters, and which machines may vote',
      body: votingSchema,
      responses: { 200: quorumResponseSchema },
    },
    handler: ({ body }) => setVoting(context, body),
  }),
]

export async function readQuorum(context: ApiContext): Promise<QuorumResponse> {
  const report = await requestReport(context)
  const view = await readMemberView(context)
  const records = await readCluster(context.store, 'local', noUnits)
  const rows = memberRows(records, view)
  const common = {
    revision: records.revision,
    stale: stalenessOf(view),
    targetVoters: records.settings?.voters ?? defaultVoters,
    featureLevel: records.settings?.featureLevel ?? firstFeatureLevel,
  }
  return {
    ...common,
    ...(report === undefined ? responseWithoutLeader(rows) : responseFromReport(rows, report)),
  }
}

/** Returns undefined when no leader answers. The cluster may then have lost its quorum. */
export async function requestReport(context: ApiContext): Promise<QuorumReport | undefined> {
  try {
    return await context.quorum()
  } catch (error) {
    if (isJangadaError(error)) return undefined
    throw error
  }
}

type QuorumState = Omit<QuorumResponse, 'revision' | 'stale' | 'targetVoters' | 'featureLevel'>

function responseFromReport(rows: readonly MemberRow[], report: QuorumReport): QuorumState {
  const { members, isJoint, leader, pendingChange } = report
  const nameOf = (id: number): string => rows.find((row) => row.id === id)?.name ?? `member ${id}`
  const toQuorumMember = (each: MemberReport): QuorumMember => ({
    name: nameOf(each.memberId),
    ...each,
  })
  const voters = members.filter(({ isVoter }) => isVoter)
  const standbys = members.filter(({ isVoter }) => !isVoter)
  const { summary, majority, failureTolerance } = describeQuorum(
    voters.map(toQuorumMember),
    standbys.map(toQuorumMember),
    isJoint,
  )
  const toRow = (each: MemberReport): QuorumRow => ({
    id: each.memberId,
    name: nameOf(each.memberId),
    role: each.isVoter ? 'voter' : 'learner',
    isLeader: each.memberId === leader,
    isReachable: each.isReachable,
    silentMs: each.silentMs,
    lagMs: each.lagMs,
    lagEntries: each.lagEntries,
  })
  return {
    summary,
    voters: voters.length,
    majority,
    failureTolerance,
    pendingChange,
    members: members.map(toRow),
  }
}

function responseWithoutLeader(rows: readonly MemberRow[]): QuorumState {
  const voters = rows.filter(({ role }) => role === 'voter').length
  const majority = voters === 0 ? 0 : majorityOf(voters)
  const members = rows.map(({ id, name, role }): QuorumRow => {
    const unknown = { isReachable: null, silentMs: null, lagMs: null, lagEntries: null }
    return { id, name, role, isLeader: false, ...unknown }
  })
  const summary =
    voters === 0
      ? 'no member answers: the state of the quorum is unknown'
      : `${voters === 1 ? '1 voter' : `${voters} voters`}; this node knows no leader: writes wait ` +
        `until ${majority} of them reach each other`
  return { summary, voters, majority, failureTolerance: null, pendingChange: '', members }
}

async function setVoting(
  context: ApiContext,
  changes: Type.Static<typeof votingSchema>,
): Promise<QuorumResponse> {
  await commitAndAwaitApplied(context.store, async () => {
    const stored = await readRecord(context.store, clusterSettings, 'cluster')
    if (stored === undefined) {
      throw new JangadaError('JGD_NOT_FOUND', 'cannot read the settings of the cluster')
    }
    const { voters: votersBefore, disklessVoters: disklessBefore = false } = stored.value
    const { voters = votersBefore, diskless: disklessVoters = disklessBefore } = changes
    const messages = [
      ...(voters === votersBefore
        ? []
        : [`the target number of voters changed from ${votersBefore} to ${voters}`]),
      ...(disklessVoters === disklessBefore ? [] : [describeDisklessVoting(disklessVoters)]),
    ]
    if (messages.length === 0) return { compare: [], then: [], value: undefined }
    const record = { ...stored.value, voters, disklessVoters }
    const toEvent = (message: string): Operation =>
      putEvent(context, { kind: 'voters.target-changed', severity: 'info', message })
    return {
      compare: [unchanged(stored.key, stored)],
      then: [clusterSettings.put(record, 'cluster'), ...messages.map(toEvent)],
      value: undefined,
    }
  })
  return readQuorum(context)
}

const describeDisklessVoting = (diskless: boolean): string =>
  diskless
    ? 'machines without a disk may vote: if a majority of the voters fails at the same time, writes can be lost'
    : 'only machines with a disk may vote'
