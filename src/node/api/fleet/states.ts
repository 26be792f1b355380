/** `/fleet/v1/state`: the state of each unit on its machine, in systemd's terms. */
import {
  filterYielding,
  runWithoutYielding,
  sortYielding,
} from '../../../base/concurrency/parts.ts'
import { systemdWordsOf } from '../../../base/units/run-text.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type ClusterRecords, selectionOfUnit } from '../../cluster-state/cluster-records.ts'
import type { ApiContext } from '../context.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { readVisibleRecords } from '../../workloads/permissions.ts'
import { pageOf, pageQuery } from './pages.ts'
import { FleetError, fleetJson, readUnitName } from './replies.ts'
import { type FleetUnitState, unitStatePageSchema, unitStateSchema } from './response-schemas.ts'

export const stateRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/state',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'fleetListUnitStates',
      summary: 'A page of the states of units',
      querystring: pageQuery,
      responses: { 200: unitStatePageSchema },
    },
    handler: async ({ query, caller }, reply) => {
      const machine = firstValue(query.machineID)
      const unit = firstValue(query.unitName)
      const { visible } = await readVisibleRecords(context, permissionsOf(caller))
      const all = await new TimeSlices(context.clock).runToEnd(statesYielding(visible))
      const states = all.filter(
        (state) =>
          (machine === '' || state.machine === machine) && (unit === '' || state.unit === unit),
      )
      return fleetJson(reply, pageOf('states', states, entityOf, query))
    },
  }),
  route({
    method: 'GET',
    url: '/state/:name',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'fleetGetUnitState',
      summary: 'The state of a unit (on its first machine, if it runs on several)',
      responses: { 200: unitStateSchema },
    },
    handler: async ({ params, caller }, reply) => {
      const name = readUnitName(params)
      const { visible } = await readVisibleRecords(
        context,
        permissionsOf(caller),
        selectionOfUnit(name),
      )
      const state = runWithoutYielding(statesYielding(visible)).find(({ unit }) => unit === name)
      if (state === undefined) throw new FleetError(404, 'unit state does not exist')
      return fleetJson(reply, entityOf(state))
    },
  }),
]

/** Returns an empty string for a missing parameter, which means no filter. */
const firstValue = (value: string | readonly string[] = ''): string =>
  typeof value === 'string' ? value : (value[0] ?? '')

/**
 * Sorted by unit, then by machine. Leaves out units on lost machines, because their state is unknown. fleet does not
 * list these units either, because their state records expire.
 */
export function* statesYielding(records: ClusterRecords): Generator<undefined, UnitStateRecord[]> {
  const known = yield* filterYielding(
    records.states.values(),
    ({ unit, machine }) =>
      records.units.has(unit) &&
      records.machines.get(machine)?.status === 'ready' &&
      machine !== records.rebooted,
  )
  return yield* sortYielding(
    known,
    (a, b) => compare(a.unit, b.unit) || compare(a.machine, b.machine),
  )
}

const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

function entityOf(state: UnitStateRecord): FleetUnitState {
  const { active, sub } = systemdWordsOf(state)
  return {
    hash: state.hash,
    machineID: state.machine,
    name: state.unit,
    systemdActiveState: active,
    systemdLoadState: state.fileError ?? 'loaded',
    systemdSubState: sub,
  }
}
