/**
 * Removes a machine from the cluster. First, the machine's status becomes `left`. Then its
 * remaining units move to other machines, and another machine replaces it as voter. When it has neither units
 * nor a Raft member any more, its key is revoked. The client repeats the request until the response has
 * `isDone: true`. If it stops earlier, the leader revokes the key (`leader/housekeeping.ts`).
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { machineArgument } from '../../../base/machine-argument.ts'
import { binaryFeatureLevel, features, firstFeatureLevel } from '../../../core/records/features.ts'
import { admissions, machines, votingPreferences } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas.ts'
import {
  type ClusterRecords,
  readCluster,
  readClusterWithFiles,
} from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { revocationOf } from '../../cluster-state/left-machines.ts'
import {
  commitAndAwaitLocal,
  decideAndCommit,
  type Decision,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { MemberRow } from '../answers.ts'
import { type LeaveAnswer, leaveAnswerSchema } from '../operation-answers.ts'
import type { ApiContext } from '../context.ts'
import { requireFeature } from '../cluster/feature-level.ts'
import { findMachine } from './find-machine.ts'
import { readPreferences, requireReplacement } from '../members/members.ts'
import { memberRows, unitsToMove } from '../rows.ts'
import { type Route, route } from '../route.ts'

const leaveSchema = Type.Object({
  force: Type.Optional(
    Type.Boolean({
      description:
        'Leave even if some units have not moved yet, the machine is lost, or the cluster would tolerate fewer failures afterwards.',
    }),
  ),
})

export const leaveRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/machines/:id/leave',
    access: 'admin',
    schema: {
      operationId: 'removeMachine',
      summary: 'Removes a machine; repeat the request until isDone is true',
      body: leaveSchema,
      responses: { 200: leaveAnswerSchema },
    },
    handler: ({ params: { id }, body: { force = false } }) => {
      // A machine cannot read from the cluster after the write that revokes its own key.
      const commit = id === context.machineId ? decideAndCommit : commitAndAwaitLocal
      return commit(context.store, () => decideLeave(context, id, force))
    },
  }),
]

async function decideLeave(
  context: ApiContext,
  machineText: string,
  force: boolean,
): Promise<Decision<LeaveAnswer>> {
  const records = await readClusterWithFiles(context, 'linearizable')
  const rows = memberRows(records, await context.store.view())
  const machine = records.machines.get(machineText) ?? findMachine(records, machineText)
  if (machine.status === 'left') return finish(context, records, machine, rows, force)
  await requireMayLeave(context, records, machine, rows, { force })
  if (!force) requireDrained(records, machine)
  const stored = await readRecord(context.store, machines, machine.id)
  const { drain: _drain, power: _power, ...rest } = machine
  const record: MachineRecord = {
    ...rest,
    status: 'left',
    statusSinceMs: context.clock.wallMs(),
    ...(machine.status === 'lost' && { silent: true }),
  }
  const message = `${machine.name} is leaving the cluster: its units are being stopped`
  const event = { kind: 'machine.leaving', severity: 'info', message, machine: machine.id } as const
  return {
    // The key is still valid, even if the machine has no units and no member. The next request revokes it.
    value: { ...answerOf(records, record, rows), isDone: false },
    compare: [unchanged(machines.key(machine.id), stored)],
    then: [
      machines.put(record, machine.id),
      votingPreferences.put(
        { v: 1, machineId: machine.id, preference: 'worker', setMs: record.statusSinceMs },
        machine.id,
      ),
      putEvent(context, event),
    ],
  }
}

/**
 * Called before the drain that precedes a leave. Throws the errors that the request to leave would get
 * after the drain.
 */
export async function checkLeave(context: ApiContext, machineText: string): Promise<void> {
  const records = await readCluster(context.store, 'linearizable')
  const rows = memberRows(records, await context.store.view())
  await requireMayLeave(context, records, findMachine(records, machineText), rows, { force: false })
}

/** Throws JGD_CONFLICT or JGD_FEATURE_LEVEL. */
async function requireMayLeave(
  context: ApiContext,
  records: ClusterRecords,
  machine: MachineRecord,
  rows: readonly MemberRow[],
  { force }: { readonly force: boolean },
): Promise<void> {
  requireFeature(records, 'leave')
  const { id, name, status } = machine
  const voters = rows.filter(({ role }) => role === 'voter')
  const isVoter = voters.some(({ machineId }) => machineId === id)
  const otherVoters = voters.filter(
    ({ machineId }) => machineId !== id && records.machines.get(machineId)?.status === 'ready',
  )
  if (otherVoters.length === 0) {
    throw new JangadaError('JGD_CONFLICT', `${name} is the only voter and cannot leave`, {
      hint: 'make another machine a voter first: jangada members promote MACHINE',
    })
  }
  if (status === 'ready' && (machine.featureLevel ?? firstFeatureLevel) < features.leave) {
    throw new JangadaError(
      'JGD_FEATURE_LEVEL',
      `${name} runs a release that does not support leaving`,
      {
        hint: `upgrade it first: it supports feature level ${machine.featureLevel ?? firstFeatureLevel} of ${binaryFeatureLevel}`,
      },
    )
  }
  if (force) return
  // A machine that the cluster has switched off has stopped its units.
  if (status === 'lost' && machine.power?.bootId === undefined) throw mayStillRunError(name)
  if (isVoter)
    requireReplacement(records, machine, voters.length, await readPreferences(context.store))
}

function requireDrained(records: ClusterRecords, machine: MachineRecord): void {
  const remainingUnits = unitsToMove(records, machine.id)
  if (remainingUnits === 0) return
  throw new JangadaError(
    'JGD_CONFLICT',
    `${machine.name} still has units that have not moved yet (${remainingUnits})`,
    {
      hint: `run "jangada drain ${machineArgument(machine)}" first, or use --force to stop the units there before they start elsewhere`,
    },
  )
}

const mayStillRunError = (name: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', `${name} is lost, and its containers may still be running`, {
    hint: 'make sure that the machine is switched off, and use --force',
  })

/**
 * Writes nothing until the machine's containers and its member are gone. If the machine is lost, it cannot
 * report its containers, and an operator must confirm with `force` that they are gone: throws JGD_CONFLICT
 * until then.
 */
async function finish(
  context: ApiContext,
  records: ClusterRecords,
  machine: MachineRecord,
  rows: readonly MemberRow[],
  force: boolean,
): Promise<Decision<LeaveAnswer>> {
  const { id, name } = machine
  if (machine.silent === true && !force && unitsOn(records, id).size > 0)
    throw mayStillRunError(name)
  const value = answerOf(records, machine, rows)
  const admission = await readRecord(context.store, admissions, id)
  if (!value.isDone || admission === undefined) return { value, compare: [], then: [] }
  return {
    value,
    compare: [unchanged(admission.key, admission)],
    then: revocationOf(context, machine),
  }
}

function unitsOn(records: ClusterRecords, machine: string, silent = false): Set<string> {
  const names = new Set<string>()
  for (const { value } of records.placements) if (value.machine === machine) names.add(value.unit)
  // A lost machine cannot report that it has stopped its units, so its last reported states do not count.
  if (silent) return names
  for (const state of records.states.values()) {
    if (state.machine === machine) names.add(state.unit)
  }
  return names
}

function answerOf(
  records: ClusterRecords,
  { id, name, status, silent }: MachineRecord,
  rows: readonly MemberRow[],
): LeaveAnswer {
  const names = unitsOn(records, id, silent)
  const isMember = rows.some(({ machineId }) => machineId === id)
  const isDone = status === 'left' && names.size === 0 && !isMember
  return { id, name, status, units: names.size, isMember, isDone }
}
