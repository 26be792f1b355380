/** Runs the leader's rollout controller on the store of a test node. Nothing places or runs the units. */
import { setImmediate } from 'node:timers/promises'
import type { Test } from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { ClusterModel } from '../../../src/node/cluster-state/cluster-model.ts'
import type { ControllerContext } from '../../../src/node/leader/context.ts'
import { RolloutController } from '../../../src/node/leader/rollout/rollout.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import { clock, type Node, silentLog } from './fixture.ts'

/** The controller has nothing left to do if the store does not change for this many turns of the event loop. */
const quietTurns = 20

/** It stands still, and ends the controller's pauses between its passes, which are shorter than a second, at once. */
const clockWithoutPauses: Clock = {
  ...clock,
  monotonicMs: () => 0,
  after(ms, fire) {
    if (ms >= 1000) return clock.after(ms, fire)
    const immediate = globalThis.setImmediate(fire)
    return { cancel: () => clearImmediate(immediate) }
  },
}

/** Returns a function that resolves when the controller has nothing left to do. */
function startController({ context, store }: Node, signal: AbortSignal): () => Promise<void> {
  const errors: unknown[] = []
  const controllerContext = {
    ...context,
    clock: clockWithoutPauses,
    log: { ...silentLog, error: (...line: unknown[]) => void errors.push(line) },
  } as unknown as ControllerContext
  const leaderTerm = { term: store.leadership.term, electedMs: 0, signal }
  const model = new ClusterModel()
  new RolloutController(
    {
      ...controllerContext,
      askMachine: () => Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no proxy runs')),
      resolveImage: () => Promise.reject(new Error('this test has no registry')),
    },
    leaderTerm,
    model,
  ).start()
  void model.follow({ ...controllerContext, signal })
  return async () => {
    await model.reached(0)
    for (let seen = -1; seen !== store.store.revision;) {
      seen = store.store.revision
      for (let turn = 0; turn < quietTurns; turn += 1) await setImmediate()
    }
    if (errors.length > 0) throw new Error(`the controller has failed: ${JSON.stringify(errors)}`)
  }
}

/** Runs the controller until the test ends. Each request to the returned node also waits for the controller's writes. */
export function startRollouts(t: Test, node: Node): Node {
  const ended = new AbortController()
  t.teardown(() => ended.abort())
  const settle = startController(node, ended.signal)
  return {
    ...node,
    ask: async (...request) => {
      const response = await node.ask(...request)
      await settle()
      return response
    },
  }
}

/** Runs a new controller until it has nothing left to do. */
export async function rollOut(node: Node): Promise<void> {
  const ended = new AbortController()
  await startController(node, ended.signal)().finally(() => ended.abort())
}
