/** Repeats a request that has failed because the cluster is electing a leader. */
import { describeError, isJangadaError } from '../../base/errors.ts'
import type { CliEnvironment } from './environment.ts'
import type { OperationRequest } from './generated/api.ts'

/** For a command without a timeout of its own. It allows for several elections on overloaded machines. */
export const electionWaitMsDefault = 10_000
const pauseMs = 1000

/** Like the other methods, these POST requests ask for a state, so a second one adds nothing to the first. */
const repeatablePosts =
  /^\/v1\/(plan|unit-changes|units\/[^/]+\/state|projects\/[^/]+\/(secrets|start|stop)|machines\/[^/]+\/(un)?drain)$/

/** The first only reads, and the second has a single step. */
const singleStepPosts = /^\/v1\/backup\/(list|task)$/

function mayRepeat({ method, path, body }: OperationRequest, error: unknown): boolean {
  if (body !== undefined && Symbol.asyncIterator in body) return false
  // A request with several steps may have finished its first ones.
  if (method === 'POST' && !repeatablePosts.test(path) && !singleStepPosts.test(path)) return false
  if (isJangadaError(error, 'JGD_OUTCOME_UNKNOWN')) return method === 'GET'
  return isJangadaError(error, 'JGD_NO_QUORUM') || isJangadaError(error, 'JGD_NOT_LEADER')
}

export interface ElectionWait {
  readonly environment: Pick<CliEnvironment, 'signal' | 'stderr' | 'sleep' | 'monotonicMs'>
  /** 0 means no limit. */
  readonly timeoutMs: number
  /** A program parses standard error. */
  readonly isQuiet: boolean
  /** Belongs to the whole command. After one wait has timed out, its other requests do not wait. */
  readonly shared: { hasElectionWaitExpired?: true }
}

export async function despiteElection<T>(
  { environment, timeoutMs, isQuiet, shared }: ElectionWait,
  request: OperationRequest,
  send: () => Promise<T>,
): Promise<T> {
  const { signal, stderr, sleep, monotonicMs } = environment
  let failedMs: number | undefined
  for (let pauses = 0; ; pauses += 1) {
    try {
      return await send()
    } catch (error) {
      if (!mayRepeat(request, error) || signal.aborted) throw error
      failedMs ??= monotonicMs()
      const waitedMs = Math.max(pauses * pauseMs, monotonicMs() - failedMs)
      if (timeoutMs > 0 && waitedMs >= timeoutMs) shared.hasElectionWaitExpired = true
      if (shared.hasElectionWaitExpired) throw error
      if (pauses === 0 && !isQuiet) stderr(`warning: ${describeError(error)}. Still waiting\n`)
    }
    await sleep(pauseMs)
  }
}
