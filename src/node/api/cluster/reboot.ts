/** Reboots machines one after the other. These routes only record the request; the leader carries it out. */
import * as Type from 'typebox'
import { reboots } from '../../../core/records/keyspace.ts'
import type { RebootRecord } from '../../../core/records/schemas/upgrade.ts'
import {
  cancelReboot,
  type RebootSituation,
  resumeReboot,
  startReboot,
} from '../../../core/upgrade/reboot.ts'
import { type ClusterRecords, noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitApplied,
  readRecord,
  timeSlicedReader,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { findMachine } from '../machines/find-machine.ts'
import { type RebootResponse, rebootResponseSchema } from '../operation-response-schemas.ts'
import { type Route, route } from '../route.ts'
import { readUpgradesToChange } from '../../cluster-state/maintenance.ts'

const startSchema = Type.Object({
  machines: Type.Array(Type.String({ maxLength: 256 }), {
    minItems: 1,
    maxItems: 4096,
    description: 'The names or ids of the machines. The leader chooses their order.',
  }),
})

const responses = { 200: rebootResponseSchema }

export const rebootRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/reboot',
    access: 'read',
    schema: { operationId: 'getReboot', summary: 'The last rolling reboot', responses },
    handler: async () => {
      // A node that has just rebooted must not answer with the end of an earlier reboot.
      const stored = await readRecord(context.store, reboots, 'current')
      if (stored === undefined) return { reboot: null, machines: [] }
      return toRebootResponse(stored.value, await readMachines(context))
    },
  }),
  route({
    method: 'POST',
    url: '/v1/reboot',
    access: 'admin',
    schema: {
      operationId: 'startReboot',
      summary: 'Drains and reboots machines, one after the other',
      body: startSchema,
      responses,
    },
    handler: async ({ body }) => {
      const cluster = await readMachines(context)
      const ids = body.machines.map(
        (each) => (cluster.machines.get(each) ?? findMachine(cluster, each)).id,
      )
      return changeReboot(context, 'started', (situation) =>
        startReboot(situation, ids, context.clock.wallMs()),
      )
    },
  }),
  route({
    method: 'POST',
    url: '/v1/reboot/resume',
    access: 'admin',
    schema: {
      operationId: 'resumeReboot',
      summary: 'Continues a rolling reboot, without the machines that are lost',
      responses,
    },
    handler: () => changeReboot(context, 'resumed', resumeReboot),
  }),
  route({
    method: 'POST',
    url: '/v1/reboot/cancel',
    access: 'admin',
    schema: { operationId: 'cancelReboot', summary: 'Reboots no further machine', responses },
    handler: () => changeReboot(context, 'cancelled', cancelReboot),
  }),
]

const readMachines = (context: ApiContext): Promise<ClusterRecords> =>
  readCluster(timeSlicedReader(context), 'local', noUnits)

function changeReboot(
  context: ApiContext,
  verb: string,
  decide: (situation: RebootSituation) => RebootRecord,
): Promise<RebootResponse> {
  const { store } = context
  return commitAndAwaitApplied(store, async () => {
    const reboot = await readRecord(store, reboots, 'current')
    const upgrades = await readUpgradesToChange(store)
    const cluster = await readMachines(context)
    const lost = [...cluster.machines.values()].flatMap(({ id, status }) =>
      status === 'lost' ? id : [],
    )
    const record = decide({ reboot: reboot?.value, upgrades: upgrades.all, lost })
    const message = `a rolling reboot was ${verb}`
    return {
      value: toRebootResponse(record, cluster),
      compare: [unchanged(reboots.key('current'), reboot), ...upgrades.compare],
      then: [
        reboots.put(record, 'current'),
        putEvent(context, { kind: 'machine.reboot-changed', severity: 'info', message }),
      ],
    }
  })
}

type Row = RebootResponse['machines'][number]

export function toRebootResponse(
  reboot: RebootRecord,
  { machines }: ClusterRecords,
): RebootResponse {
  const { reason, isCancelled, machine, turn, rebooted, skipped, waiting } = reboot
  const row = (id: string, state: Row['state']): Row => ({
    id,
    name: machines.get(id)?.name ?? id,
    state,
  })
  const stage = turn?.stage === 'reboot' ? 'rebooting' : 'draining'
  const current = reboot.state === 'failed' ? 'failed' : stage
  return {
    reboot: { state: reboot.state, reason, ...(isCancelled && { isCancelled }) },
    machines: [
      ...skipped.map((each) => ({ ...row(each.id, 'skipped'), skipReason: each.reason })),
      ...rebooted.map((id) => row(id, 'rebooted')),
      ...waiting.map((id) => row(id, id === machine ? current : 'waiting')),
    ],
  }
}
