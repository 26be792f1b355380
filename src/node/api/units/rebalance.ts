/** Lists units that would be placed better elsewhere, and moves them: see `core/placement/rebalance.ts`. */
import { JangadaError } from '../../../base/errors.ts'
import { placements } from '../../../core/records/keyspace.ts'
import { planRebalanceYielding } from '../../../core/placement/rebalance.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import {
  readCluster,
  readClusterWithFiles,
  snapshotOf,
} from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import {
  type MoveResponse,
  moveResponseSchema,
  type RebalanceResponse,
  rebalanceResponseSchema,
} from '../operation-response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import { requireAccess, type Permissions, visibleTo } from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { requireUnit } from './units.ts'
import * as Type from 'typebox'

const movesDefault = 100
const movesMax = 1000
/** The timeout of a move. If the leader finds no other machine in this time, the unit stays where it is. */
const moveTimeoutMs = 300_000

const rebalanceQuery = Type.Object({
  max: Type.Integer({
    minimum: 1,
    maximum: movesMax,
    default: movesDefault,
    description: 'The maximum number of moves in the response.',
  }),
})

export const rebalanceRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/rebalance',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'planRebalance',
      summary: 'Lists the units that would be placed better elsewhere',
      querystring: rebalanceQuery,
      responses: { 200: rebalanceResponseSchema },
    },
    handler: ({ query: { max }, caller }) => listMoves(context, permissionsOf(caller), max),
  }),
  route({
    method: 'POST',
    url: '/v1/units/:name/move',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'moveUnit',
      summary: 'Moves a unit to another machine; its container stops once the replacement runs',
      responses: { 200: moveResponseSchema },
    },
    handler: ({ params: { name }, caller }) =>
      commitAndAwaitApplied(context.store, () => decideMove(context, permissionsOf(caller), name)),
  }),
]

async function listMoves(
  context: ApiContext,
  permissions: Permissions,
  max: number,
): Promise<RebalanceResponse> {
  const view = await readMemberView(context)
  const records = await readClusterWithFiles(context)
  const nameOf = (id: string): string => records.machines.get(id)?.name ?? id
  const search = planRebalanceYielding(await snapshotOf(records, context.clock), max)
  const moves = await new TimeSlices(context.clock).runToEnd(search)
  const { isVisible, redactOthers } = visibleTo(permissions, records)
  return {
    revision: records.revision,
    stale: stalenessOf(view),
    moves: moves
      .filter(({ unit }) => isVisible(unit))
      .map(({ unit, from, to, why }) => ({
        unit,
        from: { id: from, name: nameOf(from) },
        to: { id: to, name: nameOf(to) },
        why: redactOthers(why),
      })),
  }
}

/**
 * Marks the unit as moving. The leader finds another machine, and removes the unit from its current machine
 * once the unit runs on the new one.
 */
async function decideMove(
  context: ApiContext,
  permissions: Permissions,
  name: string,
): Promise<Decision<MoveResponse>> {
  requireAccess(permissions, name)
  const all = await readCluster(context.store, 'linearizable')
  const { visible: records } = visibleTo(permissions, all)
  const unit = requireUnit(records, name)
  const unitPlacements = records.placements.filter(({ value }) => value.unit === name)
  const [placed] = unitPlacements
  if (unitFileOf(unit).isGlobal) {
    throw new JangadaError('JGD_CONFLICT', `${name} runs on every machine and cannot move`, {
      hint: `to run it on other machines, change MachineMetadata= in its file: jangada start --replace ${name}`,
    })
  }
  if (unitFileOf(unit).job !== undefined) {
    throw new JangadaError(
      'JGD_CONFLICT',
      `${name} is an instance of a job, and a move would discard its work`,
      {
        hint: 'wait until it has finished',
      },
    )
  }
  if (placed === undefined) {
    throw new JangadaError('JGD_CONFLICT', `${name} is not placed, so it cannot move`, {
      hint: `jangada why ${name}`,
    })
  }
  if (placed.value.displaced === true) {
    const message = `${name} is already moving`
    throw new JangadaError('JGD_CONFLICT', message, { hint: `jangada status ${name}` })
  }
  const nowMs = context.clock.wallMs()
  if (unitPlacements.length > 1 || (placed.value.moving?.untilMs ?? 0) > nowMs) {
    throw new JangadaError('JGD_CONFLICT', `${name} is already moving`, {
      hint: 'wait until the move has finished',
    })
  }
  const { machine } = placed.value
  const moving = { untilMs: nowMs + moveTimeoutMs }
  const from = records.machines.get(machine)?.name ?? machine
  const message = `${name} moves away from ${from}: it stops there when its replacement runs`
  const event = { kind: 'unit.moving', severity: 'info', message, unit: name, machine } as const
  return {
    value: {
      unit: name,
      from: { id: machine, name: from },
      untilMs: moving.untilMs,
      forMs: moveTimeoutMs,
    },
    compare: [unchanged(placed.key, placed)],
    then: [placements.put({ ...placed.value, moving }, machine, name), putEvent(context, event)],
  }
}
