/** Drains machines: sets `drain` in a machine's record, which the scheduler reads. */
import * as Type from 'typebox'
import { type MachineId, machineId } from '../../../base/ids.ts'
import { drainWaitsForJobsMs } from '../../../base/units/jobs.ts'
import { machines } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { checkLeave } from './leave.ts'
import { findMachine } from './find-machine.ts'
import { type Route, route } from '../route.ts'
import { drainResponseSchema } from '../operation-response-schemas.ts'

/** One week. An operator who needs a later deadline should repeat the request. */
const deadlineMsMax = 7 * 86_400_000

const drainSchema = Type.Object({
  deadlineMs: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: deadlineMsMax,
      description: 'The time limit of the drain, from now. By default there is no limit.',
    }),
  ),
  volumes: Type.Optional(
    Type.Enum(['all', 'none'], {
      description:
        'Which volumes move. Their units stop for that. By default, only those with a standby copy move.',
    }),
  ),
  leaves: Type.Optional(
    Type.Boolean({
      description:
        'The client will remove the machine from the cluster after the drain. If the machine would not be allowed to leave, the drain is refused.',
    }),
  ),
})

export function drainRoutes(context: ApiContext): Route[] {
  const setDrain = async (machine: string, drain: MachineRecord['drain']) => {
    const { store } = context
    const { id } = findMachine(await readCluster(store, 'local', noUnits), machine)
    const decide = (): Promise<Decision<MachineRecord>> =>
      decideDrain(context, machineId(id), drain)
    const { name, drain: current = null } = await commitAndAwaitApplied(store, decide)
    return { id, name, drain: current }
  }
  return [
    route({
      method: 'POST',
      url: '/v1/machines/:id/drain',
      access: 'deploy',
      schema: {
        operationId: 'drainMachine',
        summary: 'Moves the units of a machine elsewhere',
        body: drainSchema,
        responses: { 200: drainResponseSchema },
      },
      handler: async ({ params: { id }, body: { deadlineMs, volumes, leaves } }) => {
        if (leaves === true) await checkLeave(context, id)
        const sinceMs = context.clock.wallMs()
        const drain = { sinceMs, ...(volumes && { volumes }) }
        if (deadlineMs !== undefined)
          return setDrain(id, { ...drain, deadlineMs: sinceMs + deadlineMs })
        return setDrain(id, {
          ...drain,
          ...(leaves === true && { jobsDeadlineMs: sinceMs + drainWaitsForJobsMs }),
        })
      },
    }),
    route({
      method: 'POST',
      url: '/v1/machines/:id/undrain',
      access: 'deploy',
      schema: {
        operationId: 'undrainMachine',
        summary: 'Makes a drained machine schedulable again',
        responses: { 200: drainResponseSchema },
      },
      handler: ({ params: { id } }) => setDrain(id, undefined),
    }),
  ]
}

async function decideDrain(
  context: ApiContext,
  id: MachineId,
  drain: MachineRecord['drain'],
): Promise<Decision<MachineRecord>> {
  const found = await readRecord(context.store, machines, id)
  // The record was read a moment ago, and machine records are never deleted.
  if (found === undefined) throw new Error(`the record of machine ${id} no longer exists`)
  const { drain: previousDrain, ...rest } = found.value
  const value: MachineRecord = drain === undefined ? rest : { ...rest, drain }
  const compare = [unchanged(found.key, found)]
  if (drain === undefined && previousDrain === undefined) return { value, compare, then: [] }
  const message =
    drain === undefined
      ? `${rest.name} accepts units again`
      : `${rest.name} is being drained: its units move to other machines`
  const kind = drain === undefined ? 'machine.undrained' : 'machine.drained'
  return {
    value,
    compare,
    then: [
      machines.put(value, id),
      putEvent(context, { kind, severity: 'info', message, machine: id }),
    ],
  }
}
