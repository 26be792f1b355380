/**
 * The field `power` of a machine record, which tracks switching the machine off and waking it. Only the leader and
 * operators write it.
 */
import * as Type from 'typebox'
import { text, timeMs } from '../fields.ts'

/**
 * | `state` | `status` of the machine | meaning |
 * |---|---|---|
 * | `draining` | `ready` | The machine gets no new units, and shuts down when it is empty. |
 * | `off` | `ready` | The leader asks the machine to shut down. |
 * | `off` | `lost` | The machine is off. |
 * | `waking` | `lost` | The leader sends Wake-on-LAN packets. |
 */
export const powerSchema = Type.Object({
  state: Type.Union([Type.Literal('draining'), Type.Literal('off'), Type.Literal('waking')]),
  /** Why the machine is or was switched off. */
  cause: Type.Union([Type.Literal('operator'), Type.Literal('idle')]),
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
