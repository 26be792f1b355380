/**
 * Before a machine takes part in the cluster, it asks the members whether another machine is using its
 * identity. A copy of the machine's disk has the same key and the same member id. Two Raft members with one id can lose
 * acknowledged writes, so if the identity is in use, neither the member nor the agent may start.
 *
 * Two copies that start together have sent no heartbeat yet. So the question also leaves a *claim* with each member, and
 * a machine starts only if it has claimed and seen no other claim. Of two claims at one member, at least the later one
 * sees the earlier one. Then the higher boot id withdraws. Source: the one-bit algorithm of Burns and Lamport.
 */
import * as Type from 'typebox'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'
import { defineCall } from '../wire/calls.ts'

/** How long to wait for responses. Members may be unreachable because all machines are starting at the same time. */
const responseTimeoutMs = 1000
/**
 * The longest wait if only the process was restarted, and for a second try. The wait is short, because the cluster may
 * need this member's vote to elect a leader. Without a leader, healthy containers with `Fencing=stop` may be killed after
 * 2 s. If a copy of this machine has started in the meantime, the leader still detects it by its heartbeats.
 */
const shortTimeoutMs = 250
/**
 * If a member received a heartbeat with this machine's current boot id within this many intervals, only the process was
 * restarted. The check then does not wait for the other members.
 */
const ownHeartbeatIntervals = 8
const retryMs = 100
/**
 * An older heartbeat with a different boot id does not indicate a running copy. It came
 * either from this machine before its reboot, or from a copy that is now off.
 */
const staleHeartbeatIntervals = 3
/**
 * The maximum transit time of a heartbeat. If a heartbeat arrives more than this long after the check started, it was
 * sent during the check.
 */
const heartbeatDelayMsMax = 100
/** A claim lasts until the first heartbeat of its machine has certainly replaced it. */
const claimMs = 5000
/** Only the machines of members claim, and only while they start. */
const claimsMax = 64

const bootIdSchema = Type.String({ maxLength: 128 })

const lastHeartbeatSchema = Type.Object({
  bootId: bootIdSchema,
  ageMs: Type.Number({ minimum: 0 }),
  /** The time between heartbeats. It depends on the size of the cluster, which a starting node does not know. */
  intervalMs: Type.Number({ minimum: 0 }),
  /** True if the agent announced its stop. */
  hasEnded: Type.Boolean(),
  address: Type.String({ maxLength: 64 }),
})
const responseSchema = Type.Object({
  /** The last heartbeat with this identity that the member received. */
  lastHeartbeat: Type.Optional(lastHeartbeatSchema),
  /** True on the leader, which receives every heartbeat. */
  isLeader: Type.Boolean(),
  /** The claims of other kernels to this identity. */
  claims: Type.Array(Type.Object({ bootId: bootIdSchema, ageMs: Type.Number({ minimum: 0 }) }), {
    maxItems: claimsMax,
  }),
  /** See `oldestMemberOf`. */
  oldestMember: Type.Integer({ minimum: 0 }),
})
export type IdentityResponse = Type.Static<typeof responseSchema>

const requestSchema = Type.Object({
  bootId: bootIdSchema,
  /**
   * `wait` withdraws the sender's claim. So does `refused`: the sender has found its identity in use, will not start,
   * and only reports the conflict to the cluster.
   */
  intent: Type.Union([Type.Literal('claim'), Type.Literal('wait'), Type.Literal('refused')]),
})
export type IdentityRequest = Type.Static<typeof requestSchema>

export const identityCall = defineCall({
  name: 'identity.ask',
  callers: 'all',
  request: requestSchema,
  response: responseSchema,
  timeoutMs: 1000,
})

/** The claims that a member has received. */
export class IdentityClaims {
  #claims: readonly { machine: string; bootId: string; atMs: number }[] = []

  /** Records or withdraws the sender's claim, and returns the other claims to the same identity. */
  update(
    machine: string,
    { bootId, intent }: IdentityRequest,
    nowMs: number,
  ): IdentityResponse['claims'] {
    const others = this.#claims.filter(
      (each) => nowMs - each.atMs < claimMs && (each.machine !== machine || each.bootId !== bootId),
    )
    this.#claims =
      intent === 'claim' ? [...others, { machine, bootId, atMs: nowMs }].slice(-claimsMax) : others
    return others.flatMap((each) =>
      each.machine === machine ? { bootId: each.bootId, ageMs: nowMs - each.atMs } : [],
    )
  }
}

export interface IdentityCheckOptions {
  /** The boot id of this machine's kernel. A heartbeat with this id came from this machine. */
  readonly bootId: string
  /** True if an agent has already passed this check since the kernel started. */
  readonly isRestart: boolean
  /** The ids of the other machines that run a Raft member. */
  readonly members: readonly string[]
  readonly ask: (machine: string, intent: IdentityRequest['intent']) => Promise<IdentityResponse>
  readonly clock: Clock
}

/**
 * Resolves when no other machine claims this identity or sends heartbeats with it: with true, or with false if there
 * are members but none has answered. Rejects with JGD_IDENTITY_IN_USE.
 */
export async function requireUnusedIdentity(options: IdentityCheckOptions): Promise<boolean> {
  const { clock, bootId, isRestart, members } = options
  const startMs = clock.monotonicMs()
  let wasUnused = false
  let isClaiming = true
  for (;;) {
    const askedMs = clock.monotonicMs()
    const timeoutMs = isRestart || wasUnused ? shortTimeoutMs : responseTimeoutMs
    const responses = await askAll(options, isClaiming ? 'claim' : 'wait', timeoutMs)
    const heartbeats = responses
      .flatMap(({ lastHeartbeat }) => lastHeartbeat ?? [])
      .filter((each) => each.bootId !== bootId && !each.hasEnded)
    // A heartbeat that arrives during this check is not from an earlier boot of this machine.
    const other = heartbeats.find(({ ageMs }) => askedMs - ageMs > startMs + heartbeatDelayMsMax)
    if (other !== undefined) {
      const message = `another machine, at ${other.address}, runs with the same identity as this one`
      throw new JangadaError('JGD_IDENTITY_IN_USE', message, {
        hint: 'one of the two is a copy of the other: on the copy, empty the state directory and join it as a new machine',
        details: { address: other.address },
      })
    }
    const isSilent = heartbeats.every(
      (each) => each.ageMs > staleHeartbeatIntervals * each.intervalMs,
    )
    const rivals = rivalsIn(responses)
    const isUnused: boolean = isClaiming && isSilent && rivals.length === 0
    // A member that has not answered may just be starting or reconnecting, so it gets a second chance.
    const isComplete =
      responses.length === members.length || responses.some((each) => each.isLeader)
    if (isUnused && (isComplete || isRestart || wasUnused))
      return isComplete || responses.length > 0
    wasUnused = isUnused
    isClaiming = isSilent && rivals.every((rival) => rival > bootId)
    await sleep(clock, retryMs)
  }
}

/** The boot ids of the other claims. If a kernel has sent a heartbeat since its claim, only its heartbeats count. */
const rivalsIn = (responses: readonly IdentityResponse[]): readonly string[] =>
  responses
    .flatMap(({ claims }) => claims)
    .filter(
      ({ bootId, ageMs }) =>
        !responses.some(({ lastHeartbeat: last }) => last?.bootId === bootId && last.ageMs < ageMs),
    )
    .map(({ bootId }) => bootId)

/**
 * Resolves when one member's response is conclusive, when all members have responded, or at the
 * time limit.
 */
function askAll(
  { bootId, isRestart, members, ask, clock }: IdentityCheckOptions,
  intent: IdentityRequest['intent'],
  timeoutMs: number,
) {
  const responses: IdentityResponse[] = []
  return new Promise<readonly IdentityResponse[]>((resolve) => {
    let waiting = members.length
    const finish = (): void => {
      timer.cancel()
      resolve(responses)
    }
    const timer = clock.after(timeoutMs, finish)
    const settle = (isEnough: boolean): void => {
      waiting -= 1
      if (isEnough || waiting === 0) finish()
    }
    if (waiting === 0) finish()
    for (const member of members) {
      ask(member, intent).then(
        (response) => {
          responses.push(response)
          const { lastHeartbeat: last, isLeader } = response
          const isOurs =
            last?.bootId === bootId && last.ageMs < ownHeartbeatIntervals * last.intervalMs
          settle((isRestart && isOurs) || (isLeader && last !== undefined))
        },
        () => settle(false),
      )
    }
  })
}

const bootIdPath = 'boot-id'

/**
 * Returns true when an agent has passed this check since the kernel started. A copy of the disk runs under
 * another kernel, with another boot id.
 */
export async function hasRunSinceBoot(disk: Disk, bootId: string): Promise<boolean> {
  if (bootId === '' || !(await disk.exists(bootIdPath))) return false
  return fromUtf8(await disk.readFile(bootIdPath)) === bootId
}

export const recordRunSinceBoot = (disk: Disk, bootId: string): Promise<void> =>
  replaceFile(disk, bootIdPath, utf8(bootId))
