/**
 * The field `power` of a machine record, which tracks switching the machine off and waking it. Only the leader and
 * operators write it. Also the records of BMCs.
 */
import * as Type from 'typebox'
import { count, digest, hexId, text, timeMs, version } from '../fields.ts'

/**
 * | `state` | `status` of the machine | meaning |
 * |---|---|---|
 * | `draining` | `ready` | The machine gets no new units, and shuts down when it is empty. |
 * | `off` | `ready` | The leader asks the machine to shut down. |
 * | `off` | `lost` | The machine is off. |
 * | `waking` | `lost` | The leader switches the machine on, by its BMC or by Wake-on-LAN. |
 */
export const powerSchema = Type.Object({
  state: Type.Union([Type.Literal('draining'), Type.Literal('off'), Type.Literal('waking')]),
  /** Why the machine is or was switched off. `lost` is a power cycle: only with `waking`, and the power is cut first. */
  cause: Type.Enum(['operator', 'idle', 'lost']),
  sinceMs: timeMs,
  /**
   * The boot id at the time of the power-off. Absent once the machine is being woken, and if an operator has declared a
   * lost machine off.
   */
  bootId: Type.Optional(text),
})
export type PowerRecord = Type.Static<typeof powerSchema>

/**
 * Returns the field `power` after the machine has registered with `bootId`. A restart of the agent keeps the field, and
 * a new boot removes it. The leader also removes the field if the machine is lost in the state `draining`.
 */
export const powerAfterRegistration = (
  power: PowerRecord | undefined,
  bootId: string,
): PowerRecord | undefined => (power?.bootId === bootId ? power : undefined)

/** `/jangada/trust/bmcs/NAME`: a BMC that an administrator has added. `core/power/bmc-owners.ts` finds its machine. */
export const bmcSchema = Type.Object({
  v: version,
  /** A `BmcAddress`, with the certificate and the UUID that the BMC had when it was added. */
  address: Type.Object({
    protocol: Type.Enum(['ipmi', 'redfish']),
    host: text,
    port: count,
    user: text,
    system: Type.Optional(text),
    certificate: Type.Optional(digest),
    isLegacyBoot: Type.Optional(Type.Literal(true)),
    uuid: Type.Optional(text),
  }),
  /** The password, sealed for the CA's key under the key of this record. */
  sealed: text,
  /** The machine that the administrator has named. */
  machine: Type.Optional(hexId),
})
export type BmcRecord = Type.Static<typeof bmcSchema>
