/** Changes of many units in one request, which the node finishes even if its client is gone. */
import * as Type from 'typebox'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { checkAll, commitTogether, type Decide } from '../../cluster-state/batches.ts'
import type { Decision, StoreContext } from '../../cluster-state/record-access.ts'
import { hasAccess, type Permissions } from '../../workloads/permissions.ts'
import type { UnitChangeResponse } from '../../workloads/types.ts'
import {
  decideDesired,
  decideDestroy,
  decideRestart,
  decideSubmit,
  findUnit,
  requireName,
  restartEvent,
  unknownUnitError,
} from '../../workloads/units/decisions.ts'
import { auditEachUnit } from '../audited.ts'
import type { ApiContext } from '../context.ts'
import { errorBodySchema } from '../error-responses.ts'
import { list, string } from '../fields.ts'
import { unitChangeResponseSchema } from '../response-schemas.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { handOverBlobs, submitSchema } from './writes.ts'

/** Twice the units of the largest cluster that was measured. */
const count = { minItems: 1, maxItems: 20_000 }

const changeSchema = Type.Object({
  name: Type.String({ maxLength: 1024 }),
  ...submitSchema.properties,
})
type Change = Type.Static<typeof changeSchema>
const actionSchema = Type.Enum(['submit', 'stop', 'unload', 'destroy'], {
  description: 'Only `submit` uses more than the `name` of each unit.',
})
type Action = Type.Static<typeof actionSchema>

interface Failure {
  readonly name: string
  readonly error: JangadaError
}

export const manyUnitsRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/unit-changes',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'changeUnits',
      summary: 'Submits, stops, unloads or destroys several units',
      description:
        'A template must come before its instances. A unit that is refused does not keep the others from changing.',
      querystring: Type.Object({ action: actionSchema }),
      body: Type.Object({ units: Type.Array(changeSchema, count) }),
      responses: {
        200: Type.Object({
          units: list(unitChangeResponseSchema),
          failed: list(Type.Object({ name: string(), error: errorBodySchema })),
        }),
      },
    },
    handler: async (request) => {
      const { query, body, caller } = request
      const results = await changeUnits(context, permissionsOf(caller), query.action, body.units)
      await auditEachUnit(context, request, results)
      return {
        units: results.flatMap((each) => ('error' in each ? [] : each)),
        failed: results.flatMap((each) =>
          'error' in each ? { name: each.name, error: each.error.toBody() } : [],
        ),
      }
    },
  }),
  restartRoute(context),
]

async function changeUnits(
  context: ApiContext,
  permissions: Permissions,
  action: Action,
  changes: readonly Change[],
): Promise<readonly (UnitChangeResponse | Failure)[]> {
  for (const { name, file } of action === 'submit' ? changes : [])
    if (file !== undefined && hasAccess(permissions, name)) await handOverBlobs(context, name, file)
  const refused = new Set<string>()
  const decideOf =
    (change: Change): Decide<UnitChangeResponse | Failure> =>
    async (reading) => {
      const { name, file } = change
      refused.delete(name)
      // If the new template was refused, do not replace its instances: they would get the stored template's file, which
      // may be left over from a canary update.
      const keeps = file === undefined && refused.has(serviceOf(name))
      try {
        const own = keeps ? { ...change, replace: false } : change
        return await decideChange(reading, permissions, action, own)
      } catch (error) {
        // A failure of the store is not the fault of this unit.
        if (!isJangadaError(error) || error.status >= 500) throw error
        refused.add(name)
        return { value: { name, error }, compare: [], then: [] }
      }
    }
  return commitTogether(context, changes.map(decideOf))
}

async function decideChange(
  context: StoreContext,
  permissions: Permissions,
  action: Action,
  change: Change,
): Promise<Decision<UnitChangeResponse>> {
  const name = requireName(change.name)
  if (action === 'submit') return decideSubmit(context, permissions, name, change)
  if (action === 'destroy') return decideDestroy(context, permissions, name)
  const found = await findUnit(context, permissions, name)
  if (found === undefined) throw unknownUnitError(name.name)
  if (action === 'unload') return decideDesired(context, name, found, 'inactive')
  if (found.value.desired !== 'inactive') return decideDesired(context, name, found, 'loaded')
  throw new JangadaError('JGD_CONFLICT', `${name.name} is already inactive`, {
    hint: 'jangada units lists the units that can be stopped',
  })
}

const restartRoute = (context: ApiContext): Route =>
  route({
    method: 'POST',
    url: '/v1/restarts',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'restartUnits',
      summary: 'Gives launched units new containers',
      description:
        'The serving units of one service take turns, as in a rolling update. The restart needs no further request.',
      body: Type.Object({ units: Type.Array(Type.String({ maxLength: 256 }), count) }),
      responses: { 200: Type.Object({ units: Type.Array(unitChangeResponseSchema) }) },
    },
    handler: async (request) => {
      const { body, caller } = request
      const names = [...new Set(body.units)]
      const all = names.map((name, at): Decide<UnitChangeResponse> => {
        return async (reading) => {
          const decision = await decideRestart(reading, permissionsOf(caller), requireName(name))
          const events = at === 0 ? [restartEvent(reading, names)] : []
          return { ...decision, then: [...decision.then, ...events] }
        }
      })
      await checkAll(context, all)
      const units = await commitTogether(context, all)
      await auditEachUnit(context, request, units)
      return { units }
    },
  })
