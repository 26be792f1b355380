/**
 * Before a machine takes part in the cluster, it asks the members whether another machine is using its
 * identity. A copy of the machine's disk has the same key and the same member id. Two Raft members with one id can lose
 * acknowledged writes, so if the identity is in use, neither the member nor the agent may start.
 */
import * as Type from 'typebox'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'
import { checker } from './wire-schemas.ts'

/** How long to wait for responses. Members may be unreachable because all machines are starting at the same time. */
const responseTimeoutMs = 1000
/**
 * The longest wait if only the process was restarted, and for a second try. The wait is short, because the cluster may
 * need this member's vote to elect a leader. Without a leader, healthy containers with `Fencing=stop` are killed after
 * 2 s. If a copy of this machine has started in the meantime, the leader still detects it by its heartbeats.
 */
const shortTimeoutMs = 250
/**
 * If a member received a heartbeat with this machine's current boot id within this time, only the process was
 * restarted. The check then does not wait for the other members.
 */
const ownHeartbeatAgeMsMax = 2000
const retryMs = 100
/**
 * Three heartbeat intervals. An older heartbeat with a different boot id does not indicate a running copy. It came
 * either from this machine before its reboot, or from a copy that is now off.
 */
const staleHeartbeatAgeMs = 750
/**
 * The maximum transit time of a heartbeat. If a heartbeat arrives more than this long after the check started, it was
 * sent during the check.
 */
const heartbeatDelayMsMax = 100

const lastHeartbeatSchema = Type.Object({
  bootId: Type.String({ maxLength: 128 }),
  ageMs: Type.Number({ minimum: 0 }),
  /** True if the agent announced its stop. */
  hasEnded: Type.Boolean(),
  address: Type.String({ maxLength: 64 }),
})
const responseSchema = Type.Object({
  /** The last heartbeat with this identity that the member received. */
  lastHeartbeat: Type.Optional(lastHeartbeatSchema),
  /** True on the leader, which receives every heartbeat. */
  isLeader: Type.Boolean(),
  /** See `oldestMemberOf`. */
  oldestMember: Type.Integer({ minimum: 0 }),
})
export type IdentityResponse = Type.Static<typeof responseSchema>
export const checkIdentityResponse = checker(responseSchema)

/**
 * `isRefused` is true if the sender has found its identity in use and will not start. The request then only reports
 * the conflict to the cluster.
 */
export const checkIdentityRequest = checker(Type.Object({ isRefused: Type.Boolean() }))

export interface IdentityCheckOptions {
  /** The boot id of this machine's kernel. A heartbeat with this id came from this machine. */
  readonly bootId: string
  /** True if an agent has already passed this check since the kernel started. */
  readonly isRestart: boolean
  /** The ids of the other machines that run a Raft member. */
  readonly members: readonly string[]
  readonly ask: (machine: string) => Promise<IdentityResponse>
  readonly clock: Clock
}

/**
 * Resolves when no other machine sends heartbeats with this identity: with true, or with false if there are members but
 * none has answered. Rejects with JGD_IDENTITY_IN_USE.
 */
export async function requireUnusedIdentity(options: IdentityCheckOptions): Promise<boolean> {
  const { clock, bootId, isRestart, members } = options
  const startMs = clock.monotonicMs()
  let wasUnused = false
  for (;;) {
    const askedMs = clock.monotonicMs()
    const responses = await askAll(
      options,
      isRestart || wasUnused ? shortTimeoutMs : responseTimeoutMs,
    )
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
    const isUnused = heartbeats.every(({ ageMs }) => ageMs > staleHeartbeatAgeMs)
    // A member that has not answered may just be starting or reconnecting, so it gets a second chance.
    const isComplete =
      responses.length === members.length || responses.some((each) => each.isLeader)
    if (isUnused && (isComplete || isRestart || wasUnused))
      return isComplete || responses.length > 0
    wasUnused = isUnused
    await sleep(clock, retryMs)
  }
}

/**
 * Resolves when one member's response is conclusive, when all members have responded, or at the
 * time limit.
 */
function askAll(
  { bootId, isRestart, members, ask, clock }: IdentityCheckOptions,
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
      ask(member).then(
        (response) => {
          responses.push(response)
          const { lastHeartbeat: last, isLeader } = response
          const isOurs = last?.bootId === bootId && last.ageMs < ownHeartbeatAgeMsMax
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
