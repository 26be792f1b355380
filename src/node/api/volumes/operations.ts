/** Moves, fails over, exports and imports volumes. A client begins an operation, and the leader carries it on. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { machines, projects, volumeStores } from '../../../core/records/keyspace.ts'
import { withKnownFields } from '../../../core/records/schema-guard.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { type VolumeOperation, volumeNamePattern } from '../../../core/records/schemas/volume.ts'
import {
  coversResourceName,
  coversVolume,
  noAccessProblem,
} from '../../../core/trust/token-limits.ts'
import { bundleLoss, type OperationRequest } from '../../../core/volumes/begin.ts'
import { locksVolumes } from '../../../core/volumes/next-step.ts'
import { copyOn, type Machines } from '../../../core/volumes/standbys.ts'
import { snapshotOf } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { commitAndAwaitApplied, readLocalRecord } from '../../cluster-state/record-access.ts'
import {
  awaitOperation,
  cancelOperation,
  markOperation,
  readOperation,
} from '../../volumes/client.ts'
import { decideOperation, readVolumeModel, recordOwnerOff } from '../../volumes/operations.ts'
import { hasMachineAccess, type Permissions, visibleTo } from '../../workloads/permissions.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { findMachine } from '../machines/find-machine.ts'
import { bytes } from '../responses.ts'
import {
  asByteStream,
  type Caller,
  isAdministrator,
  permissionsOf,
  type Route,
  route,
} from '../route.ts'
import { awaitFirstChunk } from '../units/resume-stream.ts'
import { readUpload } from '../upload.ts'
import { operationQuery, volumeOperationRowSchema, volumePlanSchema } from './response-schemas.ts'
import type { OperationQuery, VolumeOperationRow, VolumePlan } from './response-schemas.ts'

/** A client that has sent less than this after its upload was refused still gets the reason. */
const uploadRestBytesMax = 64 * 2 ** 20

const common = { access: 'deploy', allowsLimitedTokens: true } as const
const responses = { 200: volumeOperationRowSchema }

interface OperationCall {
  readonly params: { readonly name: string; readonly id: string }
  readonly caller: Caller
}

export const volumeOperationRoutes = (context: ApiContext): Route[] => [
  route({
    ...common,
    method: 'GET',
    url: '/v1/volumes/:name/plan',
    schema: {
      operationId: 'planVolumeOperation',
      summary: 'Says what an operation on a volume would copy, stop and lose',
      querystring: operationQuery,
      responses: { 200: volumePlanSchema },
    },
    handler: ({ params, query, caller }) => plan(context, params.name, query, caller),
  }),
  route({
    ...common,
    method: 'POST',
    url: '/v1/volumes/:name/operations',
    schema: {
      operationId: 'beginVolumeOperation',
      summary: 'Begins a move, a failover, an export or an import',
      description: 'An import needs the permission `privileged`.',
      querystring: operationQuery,
      responses,
    },
    handler: async ({ params: { name }, query, caller }) => {
      const operation = await commitAndAwaitApplied(
        context.store,
        async () => (await decide(context, name, query, caller)).decision,
      )
      if (query.isOwnerOff && isAdministrator(caller)) await recordOwnerOff(context, operation)
      const { id } = operation
      return (await find(context, { params: { name, id }, caller })).row
    },
  }),
  route({
    ...common,
    method: 'GET',
    url: '/v1/volumes/:name/operations/:id',
    access: 'read',
    schema: { operationId: 'getVolumeOperation', summary: 'An operation on a volume', responses },
    handler: async (request) => (await find(context, request)).row,
  }),
  route({
    ...common,
    method: 'DELETE',
    url: '/v1/volumes/:name/operations/:id',
    schema: {
      operationId: 'cancelVolumeOperation',
      summary: 'Cancels an operation, unless it has changed its volumes already',
      responses,
    },
    handler: async (request) => {
      const { row } = await find(context, request)
      await cancelOperation(context.store, row.id)
      return row
    },
  }),
]

export const volumeArchiveRoutes = (context: ApiContext): Route[] => [
  route({
    ...common,
    method: 'GET',
    url: '/v1/volumes/:name/operations/:id/archive',
    isAudited: true,
    schema: {
      operationId: 'readVolumeArchive',
      summary: 'Waits for an export, sends the volume, and ends the export',
      responses: { 200: bytes('A tar archive. The response breaks off if it is incomplete.') },
    },
    handler: async (request, reply) => {
      const { id } = (await find(context, request, 'export')).operation
      const { disconnectSignal: signal } = request.client
      async function* archive(): AsyncGenerator<Uint8Array> {
        try {
          await markOperation(context.store, id, 'isRead')
          const ready = await awaitOperation(context, id, signal)
          yield* context.volumeClient.read(ready, request.params.name, signal)
        } finally {
          // An export also ends by itself, after a day.
          await cancelOperation(context.store, id).catch(() => undefined)
        }
      }
      return reply.type('application/octet-stream').stream(await awaitFirstChunk(archive()))
    },
  }),
  route({
    ...common,
    method: 'PUT',
    url: '/v1/volumes/:name/operations/:id/archive',
    bodyFormat: 'bytes',
    schema: {
      operationId: 'writeVolumeArchive',
      summary: 'Uploads the tar archive of an import',
      description: 'Needs the permission `privileged`.',
      responses,
    },
    handler: async (request) => {
      const { params, caller, client, body } = request
      requireMayImport(permissionsOf(caller))
      const { operation, row } = await find(context, request, 'import')
      const chunks = asByteStream(body)
      if (chunks === undefined) throw badRequest('send the archive as application/octet-stream')
      await readUpload(chunks, uploadRestBytesMax, (archive) =>
        context.volumeClient.upload(operation, params.name, archive, client.disconnectSignal),
      )
      return row
    },
  }),
]

/** `redact` removes the names of units that the caller may not see. */
export function operationRow(
  operation: VolumeOperation,
  { machine, report }: Pick<Machines, 'machine' | 'report'>,
  redact: (text: string) => string,
): VolumeOperationRow {
  const { id, phase, from, to } = operation
  const step = report(to)?.steps.find((each) => each.operation === id && each.phase === phase)
  const error = operation.error ?? step?.error
  return withKnownFields(volumeOperationRowSchema, {
    bytes: 0,
    ...step,
    ...operation,
    from: machine(from)?.name ?? from,
    to: machine(to)?.name ?? to,
    ...(error && { error: { ...error, message: redact(error.message) } }),
  })
}

/** A client asks several times a second, so the whole cluster is read only for a limited token. */
async function find(context: ApiContext, { params, caller }: OperationCall, kind?: string) {
  const { store } = context
  const { name, id } = params
  const permissions = permissionsOf(caller)
  const covered = permissions.limits && (await readCovered(context, permissions, name))
  const { value: operation } = await readOperation(store, id)
  const [from, to] = await Promise.all(
    [operation.from, operation.to].map((each) => readLocalRecord(store, machines, each)),
  )
  requireCovered(permissions, name, operation.volumes, [from?.value, to?.value])
  if (operation.kind !== (kind ?? operation.kind) || !operation.volumes.includes(name))
    throw new JangadaError('JGD_NOT_FOUND', `volume ${name} has no such ${kind ?? 'operation'}`)
  const report = (await readLocalRecord(store, volumeStores, operation.to))?.value
  const machine = (each: string) => (each === operation.to ? to : from)?.value
  const redact = covered?.redactOthers ?? String
  return { operation, row: operationRow(operation, { machine, report: () => report }, redact) }
}

/** An operation stops, copies or moves everything that stays with the volume, so the caller needs access to all of it. */
function requireCovered(
  permissions: Permissions,
  name: string,
  volumes: readonly string[],
  places: readonly (MachineRecord | undefined)[],
  coversUnits = true,
): void {
  const { limits } = permissions
  if (limits === undefined) return
  const coversVolumes = [name, ...volumes].every((each) => coversResourceName(limits, each))
  const coversMachines = places.every((each) => each && hasMachineAccess(permissions, each))
  if (coversVolumes && coversMachines && coversUnits) return
  const { message, hint } = noAccessProblem(limits, `volume ${name}, or to what stays with it`)
  throw new JangadaError('JGD_FORBIDDEN', message, { hint })
}

/** Reads the cluster, and checks the caller's access to the volume's bundle and to its units. */
async function readCovered(context: ApiContext, permissions: Permissions, volume: string) {
  const { cluster, model } = await readVolumeModel(context)
  const visibility = visibleTo(permissions, cluster)
  const situation = model.situationOf(volume)
  const { volumes, users } = situation.bundle
  // The name of a volume of the project `shop_eu` also begins with `shop_`.
  const { project } = permissions.limits ?? {}
  const others = project === undefined ? [] : await listRecords(context.store, projects, 'local')
  const isForeign = others.some(
    ({ value: { name } }) => name !== project && volume.startsWith(`${name}_`),
  )
  const coversUnits =
    situation.records.every((record) => coversVolume(permissions.limits ?? {}, record)) &&
    (users.length === 0 ? !isForeign : users.every(({ name }) => visibility.isVisible(name)))
  requireCovered(permissions, volume, volumes, [], coversUnits)
  return { cluster, model, situation, ...visibility }
}

/** An export needs no such check: whoever may deploy a unit with the volume can read it that way. */
function requireMayImport({ isPrivileged }: Permissions): void {
  if (isPrivileged) return
  const message = 'root unpacks an archive on the machine: you may not import volumes'
  const hint = 'use a token that may: jangada token add --scope deploy --privileged'
  throw new JangadaError('JGD_FORBIDDEN', message, { hint })
}

async function decide(context: ApiContext, volume: string, query: OperationQuery, caller: Caller) {
  const { kind, machine, isOwnerOff = false } = query
  const permissions = permissionsOf(caller)
  if (kind === 'import') requireMayImport(permissions)
  if (!volumeNamePattern.test(volume))
    throw badRequest(`${volume} is not the name of a volume`, 'host paths cannot be copied')
  const covered = await readCovered(context, permissions, volume)
  const { cluster, model, situation, visible, redactOthers } = covered
  const to = machine === undefined ? undefined : findMachine(visible, machine).id
  const request: OperationRequest =
    kind === 'import'
      ? { kind, volume, isOwnerOff, imported: [volume] }
      : { kind, volume, isOwnerOff, to }
  const decision = await decideOperation(context, model, request, () =>
    snapshotOf(cluster, context.clock),
  ).catch((error: unknown) => {
    if (!isJangadaError(error)) throw error
    throw JangadaError.fromBody({ ...error.toBody(), message: redactOthers(error.message) })
  })
  const places = [decision.value.from, decision.value.to].map((id) => cluster.machines.get(id))
  requireCovered(permissions, volume, [], places)
  return { decision, situation, cluster }
}

async function plan(...[context, ...request]: Parameters<typeof decide>): Promise<VolumePlan> {
  const { decision, situation, cluster } = await decide(context, ...request)
  const { value: operation } = decision
  const { kind, volumes, imported, set } = operation
  let total = 0
  for (const name of kind === 'failover' ? [] : volumes)
    if (!imported.includes(name)) total += await context.volumeClient.measure(operation.from, name)
  const running = situation.bundle.users.filter(({ name, volumes: used, isTransient }) => {
    const { desired, ended } = cluster.units.get(name) ?? {}
    const usesVolumes = used.some((each) => volumes.includes(each))
    return usesVolumes && desired === 'launched' && ended === undefined && !isTransient
  })
  const { from, to } = operationRow(operation, situation, String)
  const copy = kind === 'failover' ? copyOn(situation, operation.to, set ?? '') : undefined
  return {
    kind,
    volumes,
    from,
    to,
    bytes: total,
    usesSnapshot: set !== undefined,
    units: locksVolumes(operation, 'stopping') ? running.map(({ name }) => name) : [],
    ...(copy !== undefined && { loss: bundleLoss(situation, copy) }),
  }
}
