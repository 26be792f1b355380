/** Shows the cluster CA, rotates the CA, and shows the progress of a rotation. */
import * as Type from 'typebox'
import { isRotating } from '../../../core/trust/ca.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { readCa } from '../../enrol/ca.ts'
import {
  type CaResponse,
  caResponseSchema,
  type CaRotated,
  caRotatedSchema,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'

const rotationSchema = Type.Object({
  force: Type.Optional(
    Type.Boolean({
      description: 'Begin a new rotation even if the previous one is still in progress.',
    }),
  ),
})

export const caRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/ca',
    access: 'admin',
    schema: {
      operationId: 'getCa',
      summary: 'The cluster CA, and which machines have a certificate from it',
      responses: { 200: caResponseSchema },
    },
    handler: () => readResponse(context),
  }),
  route({
    method: 'POST',
    url: '/v1/ca/rotation',
    access: 'admin',
    schema: {
      operationId: 'rotateCa',
      summary: 'Replaces the CA, unless its previous rotation is still in progress',
      body: rotationSchema,
      responses: { 200: caRotatedSchema },
    },
    handler: async ({ body: { force = false } }): Promise<CaRotated> => {
      const author = context.author?.()
      const { isNewRotation } = await context.rotateCa({ force, ...(author && { author }) })
      return { isNewRotation, ...(await readResponse(context)) }
    },
  }),
]

async function readResponse({ store, crypto }: ApiContext): Promise<CaResponse> {
  const { value } = await readCa(store)
  const { certificatePem, createdMs, previous = [] } = value
  const keyHash = crypto.keyHashOf(certificatePem)
  const { machines } = await readCluster(store, 'local', noUnits)
  const currentMachines = [...machines.values()].filter(({ status }) => status !== 'left')
  return {
    certificatePem,
    keyHash,
    createdMs,
    earlierKeyHashes: previous.map((earlier) => crypto.keyHashOf(earlier.certificatePem)),
    isRotating: isRotating(value, keyHash, currentMachines),
    machines: currentMachines.map(({ id, name, status, caKeyHash }) => ({
      id,
      name,
      isReady: status === 'ready',
      hasNewCertificate: caKeyHash === keyHash,
    })),
  }
}
