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
 * The longest wait if only the process was restarted, and not the machine. The wait is short, because the cluster may
 * need this member's vote to elect a leader. Without a leader, healthy containers with `Fencing=stop` are killed after
 * 2 s. If a copy of this machine has started in the meantime, the leader still detects it by its heartbeats.
 */
const restartTimeoutMs = 250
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

/** Resolves when no other machine sends heartbeats with this identity. Rejects with JGD_IDENTITY_IN_USE. */
export async function requireUnusedIdentity(options: IdentityCheckOptions): Promise<void> {
  const { clock, bootId } = options
  const startMs = clock.monotonicMs()
  for (;;) {
    const askedMs = clock.monotonicMs()
    const heartbeats = (await askAll(options)).filter(
      (each) => each.bootId !== bootId && !each.hasEnded,
    )
    // This machine sends no heartbeats during this check, so one that arrives meanwhile is from another
    // machine.
    const other = heartbeats.find(({ ageMs }) => askedMs - ageMs > startMs + heartbeatDelayMsMax)
    if (other !== undefined) {
      const message = `another machine, at ${other.address}, runs with the same identity as this one`
      throw new JangadaError('JGD_IDENTITY_IN_USE', message, {
        hint: 'one of the two is a copy of the other: on the copy, empty the state directory and join it as a new machine',
        details: { address: other.address },
      })
    }
    if (heartbeats.every(({ ageMs }) => ageMs > staleHeartbeatAgeMs)) return
    await sleep(clock, retryMs)
  }
}

/**
 * Resolves when one member's response is conclusive, when all members have responded, or at the
 * time limit.
 */
function askAll({ bootId, isRestart, members, ask, clock }: IdentityCheckOptions) {
  const heartbeats: NonNullable<IdentityResponse['lastHeartbeat']>[] = []
  return new Promise<typeof heartbeats>((resolve) => {
    let waiting = members.length
    const finish = (): void => {
      timer.cancel()
      resolve(heartbeats)
    }
    const timer = clock.after(isRestart ? restartTimeoutMs : responseTimeoutMs, finish)
    const settle = (isEnough: boolean): void => {
      waiting -= 1
      if (isEnough || waiting === 0) finish()
    }
    if (waiting === 0) finish()
    for (const member of members) {
      ask(member).then(
        ({ lastHeartbeat: last, isLeader }) => {
          if (last !== undefined) heartbeats.push(last)
          const isOurs = last?.bootId === bootId && last.ageMs < ownHeartbeatAgeMsMax
          settle(isOurs || (isLeader && last !== undefined))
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
