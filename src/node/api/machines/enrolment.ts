/**
 * Routes that enrol machines, renew machine certificates, and describe this node. `/v1/enrol` needs no
 * authentication, because the request body carries the machine's credential, such as a join token.
 */
import { withKnownFields } from '../../../core/records/schema-guard.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import {
  enrolPath,
  type EnrolRequest,
  enrolRequestSchema,
  isEnrolRequest,
  isRenewRequest,
  renewPath,
  type RenewRequest,
  renewRequestSchema,
} from '../../enrol/messages.ts'
import {
  type NodeResponse,
  nodeResponseSchema,
  type VersionResponse,
  versionResponseSchema,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route } from '../route.ts'
import {
  admittedResponseSchema,
  pendingResponseSchema,
  renewalResponseSchema,
} from '../operation-response-schemas.ts'

const nodeRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/node',
    access: 'read',
    isNeverForwarded: true,
    schema: {
      operationId: 'getNode',
      summary: 'The node that received the request',
      responses: { 200: nodeResponseSchema },
    },
    handler: async (): Promise<NodeResponse> => ({
      machineId: context.machineId,
      name: context.machineName,
      version: context.version,
    }),
  }),
  route({
    method: 'GET',
    url: '/v1/version',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'getVersion',
      summary: 'The version of this node, and the main settings of its cluster',
      responses: { 200: versionResponseSchema },
    },
    handler: () => readVersion(context),
  }),
]

export const enrolmentRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: enrolPath,
    access: 'open',
    isNeverForwarded: true,
    schema: {
      operationId: 'enrolMachine',
      summary: 'Lets a machine join',
      bodyCheckedByHandler: enrolRequestSchema,
      responses: { 200: admittedResponseSchema, 202: pendingResponseSchema },
    },
    handler: async ({ body, client }, reply) => {
      if (!isEnrolRequest(body))
        throw badRequest(
          'the body is not a valid request to join',
          'names have at most 256 characters, and no control characters',
        )
      const request: EnrolRequest = withKnownFields(enrolRequestSchema, body)
      const response = await context.enrol(request, client.address)
      reply.code(response.state === 'pending' ? 202 : 200)
      return response
    },
  }),
  route({
    method: 'POST',
    url: renewPath,
    access: 'machine',
    isNeverForwarded: true,
    schema: {
      operationId: 'renewMachineCertificate',
      summary: "Renews a machine's certificate",
      bodyCheckedByHandler: renewRequestSchema,
      responses: { 200: renewalResponseSchema },
    },
    handler: ({ body, client: { machine } }) => {
      if (!isRenewRequest(body))
        throw badRequest('the body is not a valid request to renew a certificate')
      if (machine === undefined) throw badRequest('a machine can renew only its own certificate')
      return context.renew(machine, body satisfies RenewRequest)
    },
  }),
  ...nodeRoutes(context),
]

async function readVersion(context: ApiContext): Promise<VersionResponse> {
  const { settings } = await readCluster(context.store, 'local', noUnits)
  const mainSettings =
    settings === undefined
      ? null
      : { admission: settings.admission, status: settings.status, voters: settings.voters }
  return { version: context.version, cluster: context.clusterId, settings: mainSettings }
}
