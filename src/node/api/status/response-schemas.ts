/** The response schemas of `/status` and `/v1/status`. */
import * as Type from 'typebox'
import { integer, list, map, namedSchema, oneOf, string, strings, time } from '../fields.ts'
import { addressRowSchema } from '../network/address-rows.ts'
import {
  bootRowSchema,
  healthResponseSchema,
  listingSchema,
  machineRowSchema,
  memberRowSchema,
  nodeResponseSchema,
  publicEventSchema,
  publicUnitRowSchema,
  type UnitRow,
  unitRowSchema,
} from '../response-schemas.ts'
import { nullable, type Shape } from '../responses.ts'
import { serviceRowSchema } from '../services/response-schemas.ts'
import { backupSummarySchema } from './backup-rows.ts'

/** At a given revision, every node returns the same status, except for `node` and `stale`. */
const statusHeadSchema = Type.Object({
  cluster: string('The id of the cluster.'),
  node: Type.Object(
    { ...nodeResponseSchema.properties, role: healthResponseSchema.properties.role },
    { description: 'The node that served the request.' },
  ),
  leader: nullable(
    Type.Object({ memberId: integer(), machineId: nullable(string()), name: nullable(string()) }),
    { description: 'Null when this node knows no leader.' },
  ),
  term: integer('The term of the Raft group.'),
  ...listingSchema.properties,
})
export type StatusHead = Shape<typeof statusHeadSchema>

const storeStatusSchema = namedSchema('StoreStatus', 'How full the store is.', {
  usedBytes: nullable(integer('Null when no member answers.')),
  userQuotaBytes: nullable(integer('The quota without the part that is reserved for the system.')),
  fullSinceMs: nullable(time('When the store began to refuse writes; null while it accepts them.')),
})
export type StoreStatus = Shape<typeof storeStatusSchema>

const maintenanceStatusSchema = namedSchema('MaintenanceStatus', 'Planned work on machines.', {
  reboot: Type.Optional(oneOf(['running', 'failed', 'done'], 'The last rolling reboot.')),
  upgrade: Type.Optional(oneOf(['running', 'paused', 'failed', 'done'], 'The last upgrade.')),
  rebooting: strings('The ids of the lost machines that reboot in their turn.'),
  drained: strings('The ids of the machines that an operator has drained, and that do not reboot.'),
})
export type MaintenanceStatus = Shape<typeof maintenanceStatusSchema>

export const statusReportSchema = namedSchema('StatusReport', 'The status of the cluster.', {
  ...statusHeadSchema.properties,
  store: storeStatusSchema,
  members: list(memberRowSchema),
  machines: list(machineRowSchema),
  maintenance: maintenanceStatusSchema,
  addresses: list(addressRowSchema),
  services: list(serviceRowSchema),
  units: list(unitRowSchema),
  events: list(publicEventSchema, 'The latest events, oldest first.'),
  boots: list(bootRowSchema, 'The machines that are booting, or have booted, over the network.'),
  backups: list(backupSummarySchema, 'Empty in the public status, and for a limited token.'),
  systemImages: list(
    Type.Object({
      date: string('The day of the Debian archives from which the image was built.'),
      machines: integer('The number of ready machines that run it.'),
    }),
    'The oldest first. Empty in the public status.',
  ),
})
export type StatusReport<Unit = UnitRow> = Omit<Shape<typeof statusReportSchema>, 'units'> & {
  readonly units: readonly Unit[]
}

export const publicStatusSchema = namedSchema(
  'PublicStatusReport',
  'The status for anonymous callers and for the scope `monitor`. Its ' +
    'units have only their public fields, without `message`, and its services have no reasons.',
  { ...statusReportSchema.properties, units: list(publicUnitRowSchema) },
)

export const statusCountsSchema = namedSchema(
  'StatusCounts',
  'The public status of a cluster with the setting `status=counts`.',
  {
    ...statusHeadSchema.properties,
    counts: Type.Object({
      members: integer('The number of members.'),
      machines: Type.Object({ ready: integer(), off: integer(), lost: integer(), left: integer() }),
      units: map(
        integer(),
        'The number of units in each active state. A global unit counts ' +
          'once per machine. Job instances are not counted.',
      ),
    }),
  },
)
export type StatusCounts = Shape<typeof statusCountsSchema>
