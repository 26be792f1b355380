/** Runs the leader's real rollout controller on the store of a test node. Its time passes only while a command sleeps. */
import { JangadaError } from '../../../src/base/errors.ts'
import type { Node } from '../../node/api/fixture.ts'
import { ClusterModel } from '../../../src/node/cluster-state/cluster-model.ts'
import type { ControllerContext } from '../../../src/node/leader/context.ts'
import { RolloutController } from '../../../src/node/leader/rollout/rollout.ts'
import type { Clock } from '../../../src/ports/clock.ts'

/** Lets `ms` pass, and resolves when the controller has nothing more to do. */
export type PassTime = (ms: number) => Promise<void>

/** A step of the controller needs fewer turns of the event loop than this. */
const quietTurns = 5

export function startRolloutController({ store, context }: Node, signal: AbortSignal): PassTime {
  let nowMs = 0
  const timers = new Set<{ readonly atMs: number; readonly fire: () => void }>()
  const clock: Clock = {
    ...context.clock,
    monotonicMs: () => nowMs,
    after: (delayMs, fire) => {
      const timer = { atMs: nowMs + delayMs, fire }
      timers.add(timer)
      return { cancel: () => void timers.delete(timer) }
    },
  }
  const log = {
    ...context.log,
    error: (message: string, fields: unknown) => {
      throw new Error(`${message}: ${JSON.stringify(fields)}`)
    },
  }
  // The controller needs no member and no metrics.
  const leader = { ...context, clock, log } as unknown as ControllerContext
  const model = new ClusterModel()
  const term = { term: store.leadership.term, electedMs: 0, signal }
  new RolloutController(
    {
      ...leader,
      askMachine: () => Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no proxy runs')),
      resolveImage: () => Promise.reject(new Error('this test has no registry')),
    },
    term,
    model,
  ).start()
  void model.follow({ ...leader, signal })
  return async (ms) => {
    nowMs += ms
    for (const timer of [...timers]) if (timer.atMs <= nowMs && timers.delete(timer)) timer.fire()
    for (let quiet = 0; quiet < quietTurns;) {
      const before = store.store.revision
      await new Promise(setImmediate)
      quiet = store.store.revision === before ? quiet + 1 : 0
    }
  }
}
