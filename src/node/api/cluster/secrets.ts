/** The secrets of units: stores them, lists them without their values, removes them. */
import * as Type from 'typebox'
import { fromBase64, utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { jobs, projects, schedules, secrets } from '../../../core/records/keyspace.ts'
import { secretBytesMax, type SecretRecord } from '../../../core/records/schemas/trust.ts'
import {
  checkUnitMayUseSecret,
  entryFor,
  parseAllowlistEntry,
} from '../../../core/trust/secret-access.ts'
import { isTemplate } from '../../../core/units/names.ts'
import { isSecretName } from '../../../core/units/secret-uses.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readRecord, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { secretConsumersOf } from '../../cluster-state/secret-consumers.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { readProjectOfUnit } from '../../cluster-state/unit-owner.ts'
import { deleteSecret, saveSecret } from '../../secrets/secrets.ts'
import { type SecretRow, type StoredSecret, storedSecretSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { allJobsOf } from '../jobs/schedules.ts'
import { type Route, route } from '../route.ts'
import { removedSchema, secretsResponseSchema } from '../operation-response-schemas.ts'
import { withAllFiles } from '../../cluster-state/units.ts'
import { secretsAndLoginsOf } from '../../../base/network/logins.ts'

/**
 * The length of the largest secret in base64, which encodes three bytes as four characters. A longer text is refused
 * before it is decoded.
 */
const base64LengthMax = Math.ceil(secretBytesMax / 3) * 4

const secretSchema = Type.Object({
  value: Type.Optional(
    Type.String({ maxLength: base64LengthMax, description: 'If absent, only `allowed` changes.' }),
  ),
  encoding: Type.Optional(
    Type.Enum(['utf8', 'base64'], {
      description: 'How `value` is encoded. The default is `utf8`.',
    }),
  ),
  allowed: Type.Optional(
    Type.Array(Type.String({ maxLength: 256 }), {
      minItems: 1,
      maxItems: 64,
      description:
        'Patterns of the units that may use the secret, as for tokens, or `project/NAME`. ' +
        'If absent, an existing secret keeps its patterns, and a new secret is available to all units.',
    }),
  ),
  restart: Type.Optional(
    Type.Boolean({
      description:
        'Whether a different value restarts the units that use the secret. The default is true.',
    }),
  ),
})
type SecretBody = Type.Static<typeof secretSchema>

export const secretRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/secrets',
    access: 'read',
    schema: {
      operationId: 'listSecrets',
      summary: 'Lists secrets without their values, and the units that use them',
      responses: { 200: secretsResponseSchema },
    },
    handler: async () => {
      const found = await listRecords(context.store, secrets, 'linearizable')
      const usersOf = await readSecretConsumers(context)
      return { secrets: found.map(({ value }) => rowOf(value, usersOf)) }
    },
  }),
  route({
    method: 'PUT',
    url: '/v1/secrets/:name',
    access: 'admin',
    schema: {
      operationId: 'setSecret',
      summary: 'Stores a secret, or changes which units may use it',
      body: secretSchema,
      responses: { 200: storedSecretSchema },
    },
    handler: async ({ params: { name }, body }): Promise<StoredSecret> => {
      requireSecretName(name)
      return storeSecret(context, name, body)
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/secrets/:name',
    access: 'admin',
    schema: {
      operationId: 'deleteSecret',
      summary: 'Removes a secret that no unit, project, job or schedule needs',
      querystring: Type.Object({
        force: Type.Boolean({
          default: false,
          description: 'Remove the secret even if it is needed.',
        }),
      }),
      responses: { 200: removedSchema },
    },
    handler: async ({ params: { name }, query: { force } }) => {
      requireSecretName(name)
      if (!force) await requireUnused(context, name)
      await deleteSecret(context, name)
      return { name }
    },
  }),
]

async function storeSecret(
  context: ApiContext,
  name: string,
  body: SecretBody,
): Promise<StoredSecret> {
  const value = valueOf(body)
  const units = body.allowed?.map(patternOf)
  const records = await readClusterWithFiles(context, 'linearizable')
  const consumers = secretConsumersOf(records, name)
  const serving = new Set(consumers.flatMap((each) => (each.isServing ? each.name : [])))
  // The old container of an updating unit does not count as a use: the update may be waiting for this secret.
  const wasUsed = consumers.some(({ hasRun }) => hasRun)
  const { record, isValueChanged, isRestarting } = await saveSecret(context, name, {
    value,
    units,
    // Storing an unchanged value must not restart anything, so the request fails if no voter can compare the values.
    isStoredValue: (bytes) => context.secretMatches({ name, value: bytes, isFromAdmin: true }),
    // Units that wait for a new secret start by themselves. Others may still use a removed secret of the same name.
    restartsUnits: (isNewSecret) => body.restart !== false && (!isNewSecret || wasUsed),
  })
  const restarting = isRestarting
    ? consumers.flatMap((each) => (each.restarts ? each.name : [])).toSorted()
    : []
  const unitsHaveOldValue = isRestarting || (isValueChanged && body.restart === false)
  return {
    ...rowOf(record, await readSecretConsumers(context, records)),
    isValueChanged,
    restarting,
    notRestarting: unitsHaveOldValue ? [...serving.difference(new Set(restarting))] : [],
    leftOut: await readLeftOut(context, records, record),
  }
}

/** The entries that the secret's allowlist lacks for its users. Their next containers cannot start. */
async function readLeftOut(
  context: ApiContext,
  { units }: ClusterRecords,
  secret: SecretRecord,
): Promise<string[]> {
  if (secret.units === undefined) return []
  const store = timeSlicedReader(context)
  const users: { name: string; project: string | undefined }[] = []
  for (const unit of await withAllFiles(store, units.values())) {
    const { name } = unit
    const file = unitFileOf(unit)
    const isUnplacedTemplate = isTemplate(name) && unit.desired === 'inactive'
    if (isUnplacedTemplate || !secretsAndLoginsOf(file).includes(secret.name)) continue
    const project = await readProjectOfUnit(store, { name, job: file.job, project: file.project })
    users.push({ name, project })
  }
  for (const { value } of await listRecords(store, schedules, 'local')) {
    if (!value.permissions.secrets?.includes(secret.name)) continue
    users.push({ name: `${allJobsOf(value.name)}@*.service`, project: value.project })
  }
  const refused = users.filter((user) => checkUnitMayUseSecret(user, secret) !== undefined)
  return [...new Set(refused.map(({ name, project }) => entryFor(name, project)))]
}

function requireSecretName(name: string): void {
  if (isSecretName(name)) return
  throw badRequest(
    `"${name}" is not a name for a secret`,
    'use up to 128 letters, digits, "_", "." and "-", and begin with a letter or a digit',
  )
}

function patternOf(text: string): string {
  const pattern = parseAllowlistEntry(text)
  if (pattern !== undefined) return pattern
  throw badRequest(
    `"${text}" is not a pattern of unit names`,
    "write a name, 'web-*' or project/NAME",
  )
}

/** The value never appears in an error. */
function valueOf({ value, encoding }: SecretBody): Uint8Array | undefined {
  if (value === undefined) return undefined
  const bytes = encoding === 'base64' ? fromBase64(value) : utf8(value)
  if (bytes === undefined) throw badRequest('the value is not valid base64')
  if (bytes.length === 0) throw badRequest('the value is empty')
  if (bytes.length <= secretBytesMax) return bytes
  throw new JangadaError('JGD_TOO_LARGE', `a secret has at most ${secretBytesMax} bytes`)
}

async function requireUnused(context: ApiContext, name: string): Promise<void> {
  const { units, keptFor } = (await readSecretConsumers(context))(name)
  if ((await readRecord(context.store, secrets, name)) === undefined) return
  if (units[0] !== undefined) {
    throw new JangadaError('JGD_CONFLICT', `${units[0]} uses the secret ${name}`, {
      hint: 'destroy the unit, or submit a file without the secret; --force removes the secret anyway',
    })
  }
  if (keptFor[0] !== undefined) {
    throw new JangadaError('JGD_CONFLICT', `${keptFor[0]} may need the secret ${name} again`, {
      hint: '--force removes the secret anyway. A rollback or a job that needs it then waits for it',
    })
  }
}

type ConsumersOf = (secret: string) => Pick<SecretRow, 'units' | 'keptFor'>

async function readSecretConsumers(
  context: ApiContext,
  records?: ClusterRecords,
): Promise<ConsumersOf> {
  const { store } = context
  const { units } = records ?? (await readClusterWithFiles(context, 'linearizable'))
  const unitsOf = consumersBySecret(
    (await withAllFiles(timeSlicedReader(context), units.values())).map((unit) => [
      unit.name,
      secretsAndLoginsOf(unitFileOf(unit)),
    ]),
  )
  const keptFor = consumersBySecret([
    ...(await listRecords(store, projects, 'local')).map(({ value }): Use => [
      `project/${value.name}`,
      value.history.flatMap((each) => each.secrets),
    ]),
    ...(await listRecords(store, jobs, 'local')).map(({ value }): Use => [
      `job/${value.name}`,
      value.permissions.secrets ?? [],
    ]),
    ...(await listRecords(store, schedules, 'local')).map(({ value }): Use => [
      `schedule/${value.name}`,
      value.permissions.secrets ?? [],
    ]),
  ])
  return (secret) => ({ units: unitsOf(secret), keptFor: keptFor(secret) })
}

type Use = readonly [user: string, secrets: readonly string[]]

function consumersBySecret(uses: readonly Use[]): (secret: string) => readonly string[] {
  const pairs = uses.flatMap(([user, names]) => names.map((name) => ({ name, user })))
  const byName = Map.groupBy(pairs, ({ name }) => name)
  return (secret) => [...new Set(byName.get(secret)?.map(({ user }) => user) ?? [])]
}

const rowOf = ({ name, changedMs, units }: SecretRecord, usersOf: ConsumersOf): SecretRow => ({
  name,
  changedMs,
  allowed: units ?? null,
  ...usersOf(name),
})
