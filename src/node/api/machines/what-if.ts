/** Predicts the loss of machines: see `core/what-if`. Limited tokens get no answer, because it depends on all units. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { predictRestore } from '../../../core/backups/restore-loss.ts'
import { backupTargets } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { failureDomain, failureDomainLabel } from '../../../core/voters/domain.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readDataUsers } from '../../backups/coverage.ts'
import { readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { silentVotersOf } from '../../leader/voters/quorum-report.ts'
import { readLossFacts } from '../../what-if/facts.ts'
import { Predictor } from '../../what-if/predictor.ts'
import type { ApiContext } from '../context.ts'
import { requestReport } from '../members/quorum.ts'
import { type Route, route } from '../route.ts'
import { findMachine } from './find-machine.ts'
import {
  type SiteLoss,
  siteLossSchema,
  type WhatIfResponse,
  whatIfResponseSchema,
} from './response-schemas.ts'

/** A label names more machines at once. */
const namedMax = 64

const whatIfQuery = Type.Object({
  machine: Type.Optional(
    Type.Array(Type.String({ minLength: 1, maxLength: 512 }), {
      maxItems: namedMax,
      description:
        'The machines that fail together: names, ids, or labels as `KEY=VALUE`. By default, each ready machine and each failure domain fails in turn.',
    }),
  ),
  leaves: Type.Optional(
    Type.Boolean({ description: 'The machines leave the cluster, and hand their votes over.' }),
  ),
  drain: Type.Optional(
    Type.Enum(['all', 'copied', 'none'], {
      description:
        'The machines are drained first, and these volumes move. `copied` are those with a standby copy.',
    }),
  ),
})

interface Question {
  readonly name: string
  readonly machines: readonly MachineRecord[]
}

export const whatIfRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/what-if',
    access: 'read',
    schema: {
      operationId: 'predictLosses',
      summary: 'Says what would happen if machines lost power now',
      querystring: whatIfQuery,
      responses: { 200: whatIfResponseSchema },
    },
    handler: ({ query, client }) => answer(context, query, client.disconnectSignal),
  }),
  route({
    method: 'GET',
    url: '/v1/what-if/site',
    access: 'read',
    schema: {
      operationId: 'predictSiteLoss',
      summary: 'Says what a restore would lose if all machines were gone for good',
      responses: { 200: siteLossSchema },
    },
    handler: () => answerForSite(context),
  }),
]

async function answer(
  context: ApiContext,
  { machine: named = [], drain, leaves = false }: Type.Static<typeof whatIfQuery>,
  signal: AbortSignal,
): Promise<WhatIfResponse> {
  const slices = new TimeSlices(context.clock)
  const report = await requestReport(context)
  const silentVoters = report === undefined ? [] : silentVotersOf(report)
  const facts = await readLossFacts(context, slices, { silentVoters })
  const predictor = new Predictor(context, facts, slices)
  const all = facts.machines
    .filter(({ status }) => status !== 'left')
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const losses: WhatIfResponse['losses'][number][] = []
  for (const { name, machines } of named.length > 0 ? [together(named, all)] : inTurn(all)) {
    if (signal.aborted) throw new JangadaError('JGD_SHUTTING_DOWN', 'the request has ended')
    const ids = new Set(machines.map(({ id }) => id))
    const prediction = await predictor.predict({
      keepsQuorum: leaves,
      machines: ids,
      ...(drain && { drain }),
    })
    losses.push({ name, machines: machines.map((each) => each.name), ...prediction })
  }
  return { survives: losses.every(({ survives }) => survives), losses }
}

async function answerForSite(context: ApiContext): Promise<SiteLoss> {
  const records = await readClusterWithFiles(context, 'linearizable')
  const targets = await listRecords(context.store, backupTargets, 'local')
  const data = { volumes: records.volumes, users: await readDataUsers(context, records) }
  const restore = predictRestore(
    targets.map(({ value }) => value),
    data,
    context.clock.wallMs(),
  )
  if (restore === undefined) return { survives: false }
  const { lacks, isOnSite, isBehind, hasFailedVerification, verifiedAgoMs } = restore
  const isVerified = verifiedAgoMs !== undefined && !hasFailedVerification
  return {
    survives: lacks.length === 0 && !isOnSite && !isBehind && isVerified,
    restore,
  }
}

function together(named: readonly string[], all: readonly MachineRecord[]): Question {
  const records = { machines: new Map(all.map((each) => [each.id, each])) }
  const found = named.flatMap((text) =>
    text.includes('=') ? withLabel(text, all) : findMachine(records, text),
  )
  if (!found.some(({ status }) => status === 'ready'))
    throw new JangadaError('JGD_CONFLICT', `${named.join(' ')} is lost or off already`, {
      hint: 'for what is down now, and whether it fails over: jangada ps',
    })
  return { name: named.join(' '), machines: [...new Set(found)] }
}

function withLabel(label: string, all: readonly MachineRecord[]): MachineRecord[] {
  const equals = label.indexOf('=')
  const key = label.slice(0, equals)
  const found = all.filter(({ metadata }) => metadata[key] === label.slice(equals + 1))
  if (found.length > 0) return found
  throw new JangadaError('JGD_NOT_FOUND', `no machine has the label ${label}`, {
    hint: 'jangada machines',
  })
}

function inTurn(all: readonly MachineRecord[]): Question[] {
  const ready = all.filter(({ status }) => status === 'ready')
  const domains = [...Map.groupBy(all, failureDomain).values()].filter(({ length }) => length > 1)
  return [
    ...ready.map((machine) => ({ name: machine.name, machines: [machine] })),
    ...domains.map((machines) => ({
      name: `${failureDomainLabel}=${machines[0]?.metadata[failureDomainLabel]}`,
      machines,
    })),
  ]
}
