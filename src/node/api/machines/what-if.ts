/** Predicts the loss of machines: see `core/what-if`. Limited tokens get no answer, because it depends on all units. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { failureDomain, failureDomainLabel } from '../../../core/voters/domain.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readLossFacts } from '../../what-if/facts.ts'
import { Predictor } from '../../what-if/predictor.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'
import { findMachine } from './find-machine.ts'
import { type WhatIfResponse, whatIfResponseSchema } from './response-schemas.ts'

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
    handler: ({ query, client }) => answer(context, query.machine ?? [], client.disconnectSignal),
  }),
]

async function answer(
  context: ApiContext,
  named: readonly string[],
  signal: AbortSignal,
): Promise<WhatIfResponse> {
  const slices = new TimeSlices(context.clock)
  const facts = await readLossFacts(context, slices)
  const predictor = new Predictor(context, facts, slices)
  const all = facts.machines
    .filter(({ status }) => status !== 'left')
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const losses: WhatIfResponse['losses'][number][] = []
  for (const { name, machines } of named.length > 0 ? [together(named, all)] : inTurn(all)) {
    if (signal.aborted) throw new JangadaError('JGD_SHUTTING_DOWN', 'the request has ended')
    const prediction = await predictor.predict({ machines: new Set(machines.map(({ id }) => id)) })
    losses.push({ name, machines: machines.map((each) => each.name), ...prediction })
  }
  return { survives: losses.every(({ survives }) => survives), losses }
}

function together(named: readonly string[], all: readonly MachineRecord[]): Question {
  const records = { machines: new Map(all.map((each) => [each.id, each])) }
  const found = named.flatMap((text) =>
    text.includes('=') ? withLabel(text, all) : findMachine(records, text),
  )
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
