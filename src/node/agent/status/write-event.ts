/** Writes the agent's events to the store. */
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { Operation } from '../../../core/store/types.ts'
import { type NewEvent, putEvent } from '../../cluster-state/events.ts'
import type { AgentOptions } from '../agent-options.ts'
import { type RetryContext, retryUntilDone } from '../retry.ts'

/** Retries until the event is written or refused, or the agent stops. Never rejects. */
export function writeEvent(context: AgentOptions & RetryContext, event: NewEvent): Promise<void> {
  const { facts, log, machineId, store } = context
  let then: readonly Operation[]
  try {
    const author = { kind: 'node', name: facts.name } as const
    // Always set `machine`, because a restricted worker is allowed to write only events about itself.
    then = [putEvent(context, { machine: machineId, author, ...event })]
  } catch (error) {
    // An invalid event must not crash the process, which may host a voter.
    log.error('an event record is invalid', { kind: event.kind, cause: describeError(error) })
    return Promise.resolve()
  }
  return retryUntilDone(context, 'cannot write an event', async () => {
    try {
      await store.transact({ compare: [], then, otherwise: [] })
    } catch (error) {
      if (!isJangadaError(error, 'JGD_FORBIDDEN')) throw error
      log.error('the cluster refused an event', { cause: describeError(error) })
    }
    return true
  })
}
