/** Machines: the list, the machines that wait for admission, and labels. */
import * as Type from 'typebox'
import { assert } from '../../../base/assert.ts'
import { isMachineId, machineId, type MachineId } from '../../../base/ids.ts'
import { admissions } from '../../../core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../core/records/schemas/trust.ts'
import { awaitsOperator, isApproved } from '../../../core/trust/admission.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readMaintenance } from '../../cluster-state/maintenance.ts'
import { commitAndAwaitApplied } from '../../cluster-state/record-access.ts'
import { admit, defaultGrant, pendingMachines } from '../../enrol/admit.ts'
import {
  type MachinesResponse,
  machinesResponseSchema,
  type PendingMachine,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { decideLabels, labelNameMax, labelValueMax } from './labels.ts'
import { findMachine, findByIdOrName } from './find-machine.ts'
import { listUnregistered } from './unregistered.ts'
import { type Permissions, readVisibleRecords } from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { machineDetailsYielding, stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import {
  admissionResponseSchema,
  labelsResponseSchema,
  pendingMachinesResponseSchema,
} from '../operation-response-schemas.ts'

/**
 * A label name must be usable in a placement rule, so it has no spaces, equals signs or other characters that act as
 * separators in a unit file.
 */
const labelNamePattern = '^[A-Za-z0-9][A-Za-z0-9_./-]*$'

const admitSchema = Type.Object({
  keyHash: Type.Optional(
    Type.String({
      pattern: '^[0-9a-f]{64}$',
      description: 'Admit the machine only if it has this key.',
    }),
  ),
  roleCeiling: Type.Optional(
    Type.Enum(['worker', 'voter'], { description: 'The highest role that the machine may have.' }),
  ),
  disk: Type.Optional(
    Type.Object(
      {
        eraseId: Type.Optional(Type.String({ pattern: '^[0-9a-f]{8,32}$' })),
        isConfirmed: Type.Optional(Type.Boolean()),
      },
      {
        description:
          'Allows the machine to store its state on an empty disk, or to erase and use the disk whose id begins with `eraseId`. Erasing also needs `isConfirmed`. Without it, the request fails with an error that says whose data is on the disk.',
      },
    ),
  ),
})
const metadataSchema = Type.Object({
  metadata: Type.Record(
    Type.String({ maxLength: labelNameMax, pattern: labelNamePattern }),
    Type.Union([Type.String({ maxLength: labelValueMax }), Type.Null()]),
    // Without this option, a label name that does not match the pattern would be accepted unchecked.
    { additionalProperties: false },
  ),
})

const listRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/machines',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listMachines',
      summary: 'Lists machines',
      responses: { 200: machinesResponseSchema },
    },
    handler: ({ caller }) => listMachines(context, permissionsOf(caller)),
  }),
  route({
    method: 'GET',
    url: '/v1/machines/pending',
    access: 'read',
    schema: {
      operationId: 'listPendingMachines',
      summary: 'Lists the machines that wait for admission',
      responses: { 200: pendingMachinesResponseSchema },
    },
    handler: async () => {
      const rows: PendingMachine[] = []
      for (const admission of await pendingMachines(context.store)) {
        rows.push(pendingRow(admission, await defaultGrant(context.store, admission)))
      }
      const unregistered = await listUnregistered(
        context.store,
        await readCluster(context.store, 'local', noUnits),
      )
      return { machines: rows, unregistered }
    },
  }),
]

export const machineRoutes = (context: ApiContext): Route[] => [
  ...listRoutes(context),
  route({
    method: 'POST',
    url: '/v1/machines/:id/admit',
    access: 'admin',
    schema: {
      operationId: 'admitMachine',
      summary: 'Admits a machine',
      body: admitSchema,
      responses: { 200: admissionResponseSchema },
    },
    handler: async ({ params, body: { keyHash, roleCeiling, disk } }) => {
      const id = await findMachineToAdmit(context, params.id)
      const admission = await admit(context, id, {
        ...(keyHash === undefined ? {} : { keyHash }),
        ...(roleCeiling === undefined ? {} : { roleCeiling }),
        ...(disk === undefined ? {} : { disk }),
      })
      // `sticky`: the approval stays valid when the machine reboots.
      const { name, state, sticky, roleCeiling: role } = admission
      return { id, name, state, sticky, mayVote: role === 'voter' }
    },
  }),
  route({
    method: 'PATCH',
    url: '/v1/machines/:id',
    access: 'deploy',
    schema: {
      operationId: 'changeMachineLabels',
      summary: "Changes a machine's labels; null removes one",
      body: metadataSchema,
      responses: { 200: labelsResponseSchema },
    },
    handler: async ({ params, body: { metadata } }) => {
      const { id } = findMachine(await readCluster(context.store, 'local', noUnits), params.id)
      const changes = new Map([[machineId(id), metadata]])
      const [labelled] = await commitAndAwaitApplied(context.store, () =>
        decideLabels(context, changes),
      )
      assert(labelled !== undefined, 'each changed machine has a result')
      return { id, ...labelled }
    },
  }),
]

async function listMachines(
  context: ApiContext,
  permissions: Permissions,
): Promise<MachinesResponse> {
  const view = await readMemberView(context)
  const { visible: records } = await readVisibleRecords(context, permissions)
  const maintenance = await readMaintenance(context.store, records.revision)
  const rows = machineDetailsYielding(records, view, maintenance)
  return {
    revision: records.revision,
    stale: stalenessOf(view),
    machines: await new TimeSlices(context.clock).runToEnd(rows),
  }
}

/** An admitted machine becomes pending again when it presents a new key (`newKeyRequest`). */
function pendingRow(
  admission: AdmissionRecord,
  { profile, roleCeiling }: Awaited<ReturnType<typeof defaultGrant>>,
): PendingMachine {
  const { newKeyRequest, machineId: id, macs, uuid } = admission
  const { name, address, keyHash, requestedMs, disks = [] } = newKeyRequest ?? admission
  return {
    id,
    name,
    address,
    macs,
    uuid,
    keyHash,
    requestedMs,
    disks,
    isReplacement: newKeyRequest !== undefined,
    profile,
    mayVote: roleCeiling === 'voter',
  }
}

/**
 * An admitted machine can be admitted again, for example to let it vote. It matches only by its full id or its name,
 * because the ids of one vendor's machines begin alike. A pending machine can claim that name, which is then ambiguous.
 */
async function findMachineToAdmit(context: ApiContext, text: string): Promise<MachineId> {
  if (isMachineId(text)) return text
  const all = (await listRecords(context.store, admissions, 'linearizable')).map(
    ({ value }) => value,
  )
  const found = findByIdOrName(
    all.filter((each) => awaitsOperator(each) || (isApproved(each) && each.name === text)),
    text,
    ({ machineId: id, name }) => ({ id, name }),
    {
      noMatch: `no machine ${text} waits for admission`,
      hint: 'jangada machines --pending; for an admitted machine, jangada machines --full',
    },
    all.filter(isApproved).map(({ machineId: id }) => id),
  )
  return machineId(found.machineId)
}
