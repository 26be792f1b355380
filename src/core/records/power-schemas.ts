/** The field `power` of a machine. Only the leader and operators write it. */
import * as Type from 'typebox'
import { text, timeMs } from './fields.ts'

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
  /** The boot that should end. Absent once the machine is woken, or if it was lost before an operator declared it off. */
  bootId: Type.Optional(text),
})
export type PowerRecord = Type.Static<typeof powerSchema>

/**
 * The field after the machine has registered with `bootId`. A restart of the agent does not cancel a shutdown, and a new
 * boot ends it. The leader cancels it, with an event, if the machine is lost while it is still `draining`.
 */
export const powerAfterRegistration = (
  power: PowerRecord | undefined,
  bootId: string,
): PowerRecord | undefined => (power?.bootId === bootId ? power : undefined)
