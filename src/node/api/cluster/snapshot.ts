/** A snapshot of the cluster's state, made while the cluster runs. */
import { JangadaError } from '../../../base/errors.ts'
import { awaitFirstChunk } from '../units/resume-stream.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'
import { bytes } from '../responses.ts'

export const snapshotRoutes = ({ saveSnapshot }: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/snapshot',
    // Only for admins, because a snapshot contains everything, including sealed secrets and the hashes of tokens.
    access: 'admin',
    isAudited: true,
    schema: {
      operationId: 'getSnapshot',
      summary: "A snapshot of the cluster's state",
      responses: { 200: bytes('The file that `jangada cluster snapshot restore` reads.') },
    },
    handler: async ({ client }, reply) => {
      if (saveSnapshot === undefined) {
        throw new JangadaError('JGD_NOT_FOUND', 'this node cannot save snapshots')
      }
      return reply
        .type('application/octet-stream')
        .stream(await awaitFirstChunk(saveSnapshot(client.disconnectSignal)))
    },
  }),
]
