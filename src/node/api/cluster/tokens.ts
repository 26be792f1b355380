/** Tokens: creates them, lists them without their secrets, revokes them. */
import * as Type from 'typebox'
import type { TokenRecord } from '../../../core/records/schemas/trust.ts'
import { whyNotTokenName } from '../../../core/trust/token-name.ts'
import { readCa } from '../../enrol/ca.ts'
import { createToken, deleteToken, listTokens } from '../../enrol/tokens.ts'
import {
  permissionsFields,
  tokenProjectField,
  type TokenCreated,
  tokenCreatedSchema,
  type TokenRow,
  type TokensResponse,
  tokensResponseSchema,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route } from '../route.ts'
import { readLastCredentialUses } from './last-uses.ts'
import { tokenRevokedSchema } from '../operation-response-schemas.ts'

const dayMs = 86_400_000

const requestSchema = Type.Object({
  name: Type.Optional(
    Type.String({ description: 'Who holds the API token. No other token may have this name.' }),
  ),
  role: Type.Enum(['machine', 'monitor', 'read', 'deploy', 'admin'], {
    description: 'The scope of the token.',
  }),
  privileged: Type.Optional(Type.Boolean()),
  hostUnits: Type.Optional(Type.Boolean()),
  units: permissionsFields.units,
  machines: permissionsFields.machines,
  project: tokenProjectField,
  roleCeiling: Type.Optional(
    Type.Enum(['worker', 'voter'], {
      description: 'The highest role of the machines that join with the token.',
    }),
  ),
  uses: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'The number of machines that may join with the token. The default is 1.',
    }),
  ),
  ttlMs: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'The lifetime of the token. The default is one day, or 90 days with a name.',
    }),
  ),
})

async function createRequestedToken(context: ApiContext, body: Type.Static<typeof requestSchema>) {
  const { role, roleCeiling = 'worker', uses = 1, ttlMs, privileged, units, machines } = body
  const ca = await readCa(context.store)
  return createToken(context, ca.value.certificatePem, {
    ...(body.name !== undefined && { name: body.name }),
    scope: role,
    ...(privileged === true && { privileged }),
    ...(body.hostUnits === true && { hostUnits: true }),
    ...(units && { units }),
    ...(machines && { machines }),
    ...(body.project !== undefined && { project: body.project }),
    roleCeiling,
    uses,
    lifetimeMs: ttlMs ?? (body.name === undefined ? dayMs : 90 * dayMs),
  })
}

export const tokenRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/tokens',
    access: 'admin',
    schema: {
      operationId: 'createToken',
      summary: 'Creates a token',
      body: requestSchema,
      responses: { 201: tokenCreatedSchema },
    },
    handler: async ({ body }, reply): Promise<TokenCreated> => {
      const { text, record } = await createRequestedToken(context, body)
      reply.code(201)
      return { token: text, id: record.id, expiresMs: record.expiresMs }
    },
  }),
  route({
    method: 'GET',
    url: '/v1/tokens',
    access: 'admin',
    schema: {
      operationId: 'listTokens',
      summary: 'Lists tokens, without their secrets',
      responses: { 200: tokensResponseSchema },
    },
    handler: () => listTokensWithLastUse(context),
  }),
  route({
    method: 'DELETE',
    url: '/v1/tokens/:id',
    access: 'admin',
    schema: {
      operationId: 'revokeToken',
      summary: 'Revokes a token',
      responses: { 200: tokenRevokedSchema },
    },
    handler: async ({ params: { id } }) => {
      if (!/^[0-9a-f]{16}$/.test(id) && whyNotTokenName(id) !== undefined) {
        throw badRequest('this is neither the name nor the id of a token', 'jangada token ls')
      }
      return { id: await deleteToken(context, id) }
    },
  }),
]

async function listTokensWithLastUse(context: ApiContext): Promise<TokensResponse> {
  const { lastUsedMs, silentMachines } = await readLastCredentialUses(context)
  const ca = await readCa(context.store)
  const caKeyHash = context.crypto.keyHashOf(ca.value.certificatePem)
  const tokens = (await listTokens(context.store)).map((record) => ({
    ...tokenRow(record),
    ...(record.pin !== caKeyHash && { hasOldCaPin: true as const }),
    lastUsedMs: lastUsedMs(record.id),
  }))
  return { tokens, silentMachines }
}

const tokenRow = (record: TokenRecord): Omit<TokenRow, 'lastUsedMs'> => {
  const { id, scope, roleCeiling, usesLeft, expiresMs, createdMs } = record
  const { privileged, hostUnits, units, machines } = record
  return {
    id,
    ...(record.name !== undefined && { name: record.name }),
    scope,
    roleCeiling,
    usesLeft,
    expiresMs,
    createdMs,
    ...(privileged && { privileged }),
    ...(hostUnits && { hostUnits }),
    ...(units && { units }),
    ...(machines && { machines }),
    ...(record.project !== undefined && { project: record.project }),
  }
}
