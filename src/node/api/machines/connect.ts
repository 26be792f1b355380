/**
 * Connects this node to another machine by address, for networks in which machines do not find each other.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { connectResponseSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'

const connectSchema = Type.Object({
  address: Type.String({
    maxLength: 256,
    description: 'The address of another machine of the cluster.',
  }),
})

export const connectRoutes = ({ connect, machineId }: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/connect',
    access: 'admin',
    isNeverForwarded: true,
    schema: {
      operationId: 'connectToMachine',
      summary: 'Connects this node to another machine by address',
      body: connectSchema,
      responses: { 200: connectResponseSchema },
    },
    handler: async ({ body: { address } }) => {
      // This route reads nothing from the store, because it must work on nodes that have lost contact with the cluster.
      const machine = await connect(address)
      if (machine !== machineId) return { machine }
      throw new JangadaError('JGD_CONFLICT', `${address} is the address of this machine`, {
        hint: 'name the address of another machine of the cluster',
      })
    },
  }),
]
