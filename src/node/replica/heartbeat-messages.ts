/** The calls that carry heartbeats between agents, voters and the leader, with their schemas. */
import * as Type from 'typebox'
import { deadlines } from '../../core/liveness/deadlines.ts'
import { schemaGuard, withKnownFields } from '../../core/records/schema-guard.ts'
import { conditionsMax } from '../../base/machines/status.ts'
import { reportedConditionSchema } from '../../core/records/schemas/machine.ts'
import { trackedMachinesMax, type HeartbeatStatus } from '../../core/liveness/heartbeat-table.ts'
import type { BootIdentity } from '../../core/liveness/boot-identities.ts'
import { checker, defineCall, noRequest, unchecked } from '../wire/calls.ts'
import { kernelProbeTimeoutMs } from '../wire/peer-connections.ts'

export const maxHeartbeatsPerRelay = 4096
/** The longest silence that an agent may announce, for example before it restarts. */
export const silentForMsMax = 60_000

/** Only ASCII, so that decoding and encoding the text cannot change its length. */
const printable = '^[ -~]*$'

const positionFields = {
  /** Identifies the agent's process: a random name chosen at start-up. */
  run: Type.String({ minLength: 1, maxLength: 64, pattern: printable }),
  /** Grows with each such message of that process: 1 is the first. */
  sequence: Type.Integer({ minimum: 1 }),
}

export const positionSchema = Type.Object(positionFields)
export const bootIdSchema = Type.String({ maxLength: 128, pattern: printable })

const heartbeatSchema = Type.Object({
  position: positionSchema,
  bootId: bootIdSchema,
  /** The id of the member on this machine, or 0 if there is no member. A wiped machine reports 0. */
  memberId: Type.Integer({ minimum: 0 }),
  /** The length of the planned silence that starts now because the agent is restarting; 0 if none is planned. */
  silentForMs: Type.Number({ minimum: 0, maximum: silentForMsMax }),
  /** The agent is shutting down deliberately. */
  agentStops: Type.Optional(Type.Literal(true)),
  /** All conditions of the machine. Absent until the agent has measured them. */
  conditions: Type.Optional(Type.Array(reportedConditionSchema, { maxItems: conditionsMax })),
  /**
   * The machine's wall clock when it sent the heartbeat. The leader compares the clocks of all
   * machines.
   */
  wallMs: Type.Optional(Type.Number()),
})
export type Heartbeat = Type.Static<typeof heartbeatSchema>
const checkHeartbeatSchema = checker(heartbeatSchema)
const isCondition = schemaGuard(reportedConditionSchema)

/**
 * Returns the part of an agent's heartbeat that is safe to forward together with those of other machines: its known
 * fields, and its valid conditions. A machine must not count as lost for a bad condition. Throws JGD_BAD_REQUEST if the
 * other fields are invalid.
 */
export const acceptHeartbeat = (body: unknown): Heartbeat =>
  withKnownFields(heartbeatSchema, checkHeartbeatSchema(withValidConditions(body)))

function withValidConditions(heartbeat: unknown): unknown {
  if (!isObject(heartbeat) || !Array.isArray(heartbeat.conditions)) return heartbeat
  return {
    ...heartbeat,
    conditions: heartbeat.conditions.slice(0, conditionsMax).filter(isCondition),
  }
}

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null

/** The position of a heartbeat and the silence that it announces. `receivedMs` is on the receiver's clock. */
export const heartbeatStatus = (
  { position, silentForMs, agentStops }: Heartbeat,
  receivedMs: number,
): HeartbeatStatus => ({
  position,
  silentUntilMs: silentForMs > 0 ? receivedMs + silentForMs : 0,
  ...(agentStops && silentForMs === 0 && { shutsDown: true }),
})

/** Converts a heartbeat to the input of `BootIdentities`. */
export const toBootIdentity = (
  { bootId, agentStops, silentForMs }: Heartbeat,
  receivedMs: number,
  address: string | undefined,
): BootIdentity => ({
  bootId,
  receivedMs,
  announcedStop: agentStops === true || silentForMs > 0,
  address,
})

/** A heartbeat that a voter forwards to the leader. */
const relayedSchema = Type.Object({
  machine: Type.String({ pattern: '^[0-9a-f]{32}$' }),
  /** Time since the forwarding voter received the heartbeat. */
  ageMs: Type.Number({ minimum: 0 }),
  /** The address that the heartbeat came from. The machine's record may have an older address. */
  from: Type.Optional(Type.String({ maxLength: 64 })),
  heartbeat: heartbeatSchema,
})
export type RelayedHeartbeat = Type.Static<typeof relayedSchema>

/** A voter's response to a new leader: the machines whose heartbeats it has received, and how long ago. */
const tableSchema = Type.Object({
  ages: Type.Array(
    Type.Object({
      machine: Type.String({ pattern: '^[0-9a-f]{32}$' }),
      /** Time since the voter last heard from the machine, by a heartbeat or in another way. */
      ageMs: Type.Number({ minimum: 0 }),
      /** The remaining duration of a planned silence. This field and `last` are absent if no heartbeat has arrived. */
      silentForMs: Type.Optional(Type.Number({ minimum: 0, maximum: silentForMsMax })),
      /** The machine's last heartbeat, and the time since the voter received it. */
      last: Type.Optional(
        Type.Object({
          ...positionFields,
          ageMs: Type.Number({ minimum: 0 }),
          shutsDown: Type.Optional(Type.Literal(true)),
        }),
      ),
    }),
    { maxItems: trackedMachinesMax },
  ),
})

/** The maximum number of machines in one `heartbeat.probe` request or response. */
export const maxProbedMachines = 256
const probeSchema = Type.Object({
  machines: Type.Array(Type.String({ pattern: '^[0-9a-f]{32}$' }), { maxItems: maxProbedMachines }),
})

const relaySchema = Type.Object({
  heartbeats: Type.Array(relayedSchema, { maxItems: maxHeartbeatsPerRelay }),
})
const checkRelaySchema = checker(relaySchema)

/** One machine's invalid condition does not make the frame invalid. Throws JGD_BAD_REQUEST. */
export function checkRelay(body: unknown): Type.Static<typeof relaySchema> {
  if (!isObject(body) || !Array.isArray(body.heartbeats)) return checkRelaySchema(body)
  const heartbeats = body.heartbeats.map((each: unknown) =>
    isObject(each) ? { ...each, heartbeat: withValidConditions(each.heartbeat) } : each,
  )
  return checkRelaySchema({ ...body, heartbeats })
}

/**
 * `ok`: a quorum of voters confirmed the leader after the heartbeat had arrived, and the machine's status is
 * `ready`. `register`: the machine must register again, because its record is missing, has the status `lost`, or has
 * a different boot id.
 */
export type Verdict = 'ok' | 'register'

export interface AgentHeartbeatResponse {
  readonly term: number
  readonly verdict: Verdict
  /** Set if another machine with the same identity was already running. */
  readonly isDuplicateIdentity?: true
  /** The member ids of the learners. Agents turn to them last. */
  readonly learners?: readonly number[]
}

export interface RelayResponse {
  readonly term: number
  readonly verdicts: readonly Verdict[]
  /** The indexes of the heartbeats for which `AgentHeartbeatResponse.isDuplicateIdentity` is true. */
  readonly duplicates?: readonly number[]
}

/** A heartbeat without news (`repeated-heartbeats.ts`). */
export type RepeatedHeartbeat = [sequence: number, wallMs: number | undefined]

/** From an agent to a voter. */
export const heartbeatCall = defineCall({
  name: 'heartbeat.send',
  callers: 'all',
  // `acceptHeartbeat` drops invalid conditions, where a schema would refuse the whole heartbeat.
  request: unchecked<Heartbeat | RepeatedHeartbeat>(),
  response: unchecked<AgentHeartbeatResponse>(),
  // The caller passes the deadline for the size of its cluster.
  timeoutMs: deadlines(1).hungMs,
})

/** From that voter to the leader. */
export const relayHeartbeatsCall = defineCall({
  name: 'heartbeat.relay',
  callers: 'trusted',
  // See `checkRelay`.
  request: unchecked<Type.Static<typeof relaySchema>>(),
  response: unchecked<RelayResponse>(),
  // The caller passes the deadline for the size of its cluster.
  timeoutMs: deadlines(1).hungMs,
})

export const heartbeatTableCall = defineCall({
  name: 'heartbeat.table',
  callers: 'trusted',
  request: noRequest,
  response: tableSchema,
  // A table that comes after the new leader has stopped waiting, but within this time, is still merged.
  timeoutMs: 250,
})

/** The response has those of the machines whose kernels answer the voter. */
export const probeMachinesCall = defineCall({
  name: 'heartbeat.probe',
  callers: 'trusted',
  request: probeSchema,
  response: probeSchema,
  // The duration of the probe, plus the round trip.
  timeoutMs: kernelProbeTimeoutMs + 50,
})
