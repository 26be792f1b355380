/**
 * Gives the heartbeats of hollow workers priority over their other work. A real worker has a processor of its own. Here
 * hundreds share one, and their work on units would delay all heartbeats by seconds.
 */
import { RemoteStore } from '../../../src/node/replica/store/remote-store.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { runMicrotasks } from '../../sim/ports/clock.ts'

const sliceMs = 40
const waiting = new Set<() => void>()

function runSlice(): void {
  const endMs = performance.now() + sliceMs
  for (const resume of waiting) {
    if (performance.now() > endMs) return void setImmediate(runSlice)
    resume()
    runMicrotasks()
    waiting.delete(resume)
  }
}

/** Resolves when the event loop has time. */
export const untilTurn = (): Promise<void> =>
  new Promise((resolve) => {
    if (waiting.add(resolve).size === 1) setImmediate(runSlice)
  })

/** Makes the callers of an asynchronous method wait for a turn before they get its result. */
function defer<T extends object>(target: T, name: keyof T): void {
  const method = target[name] as (...args: unknown[]) => Promise<unknown>
  Reflect.set(target, name, async function (this: T, ...args: unknown[]) {
    const result = await method.apply(this, args)
    await untilTurn()
    return result
  })
}

export function deferStoreResponses(): void {
  const { prototype } = RemoteStore
  const watch = Reflect.get(prototype, 'watch')
  defer(prototype, 'range')
  prototype.watch = async function* (...args) {
    for await (const batch of watch.apply(this, args)) yield untilTurn().then(() => batch)
  }
}

export function deferEngineResponses({ engine, overlay }: SimulatedMachine): void {
  for (const name of ['list', 'create', 'start'] as const) defer(engine, name)
  defer(overlay, 'otherRoutes')
}
