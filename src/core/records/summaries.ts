/**
 * What every machine knows about every other. The cost of these records grows with the square of the cluster, so a member
 * sends only these fields, and only when one of them has changed (`node/replica/store/served-summaries.ts`). Each kind
 * here also reads the whole record, which is what a member finds in its own store.
 */
import * as Type from 'typebox'
import { admissions, machines, overlaySubnets } from './keyspace.ts'
import { type RecordKind, recordKind } from './record.ts'
import { machineSchema } from './schemas/machine.ts'
import { overlaySubnetSchema } from './schemas/overlay.ts'
import { admissionSchema } from './schemas/trust.ts'

function summaryKind<S extends Type.TSchema>(
  { prefix }: { readonly prefix: string },
  schema: S,
): RecordKind<Type.Static<S>, [machineId: string]> {
  const kind = recordKind<S, [string]>(prefix, schema)
  const range = { ...kind.range, isSummary: true }
  return { ...kind, range }
}

const { v, id, name, address, status, silent, metadata, architecture, bootAddresses } =
  machineSchema.properties
const machineFields = { v, id, name, address, status, metadata, architecture }
const machineSummarySchema = Type.Object({ ...machineFields, silent, bootAddresses })
export type MachineSummary = Type.Static<typeof machineSummarySchema>
export const machineSummaries = summaryKind(machines, machineSummarySchema)

const { state, keyHash, roleCeiling } = admissionSchema.properties
export const keySummaries = summaryKind(admissions, Type.Object({ v, state, keyHash, roleCeiling }))

export const subnetSummaries = summaryKind(overlaySubnets, overlaySubnetSchema)

export const summaryKinds = [machineSummaries, keySummaries, subnetSummaries]
