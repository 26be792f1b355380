/** Implements `ports/Clock` with the machine's clocks. */
import os from 'node:os'
import type { Clock, Timer } from '../ports/clock.ts'
import { atEndOfLoopTurn } from './runtime/loop-turn.ts'

/** CLOCK_MONOTONIC: the same value for every process of the machine. */
export const kernelMonotonicMs = (): number => Number(process.hrtime.bigint() / 1000n) / 1000

/**
 * Approximately how long the machine has been suspended in total since it booted. Only differences between two values
 * are meaningful.
 */
export const suspendedMs = (): number => os.uptime() * 1000 - kernelMonotonicMs()

/** The longest delay that `setTimeout` accepts. It turns a longer delay into 1 ms. */
const timeoutMsMax = 0x7fff_ffff
/** Timers of at least this length get 1 ms extra. Otherwise a third of them fire early, and wake the process twice. */
const minDelayForMarginMs = 20

/**
 * `monotonicMs` is CLOCK_MONOTONIC since the process started, and stands still while the machine is suspended. A timer
 * keeps the process alive until it fires or is cancelled. With `lifetime`, the process instead stays alive until that
 * aborts, so a timer that nobody has cancelled cannot delay the exit.
 */
export function systemClock(lifetime?: AbortSignal): Clock {
  if (lifetime?.aborted === false) {
    const keepAlive = setInterval(() => undefined, timeoutMsMax)
    lifetime.addEventListener('abort', () => clearInterval(keepAlive), { once: true })
  }
  return {
    monotonicMs: () => performance.now(),
    wallMs: () => Date.now(),
    after: (delayMs, fire) => startTimer(delayMs, fire, lifetime === undefined),
    atEndOfLoopTurn,
  }
}

/**
 * Starts a timer that never fires early. Node reads the time once per turn of the event loop, in whole
 * milliseconds, so its own timers may fire a fraction of a millisecond early. `ports/Clock` promises "no
 * sooner", so `check` reads the time again.
 */
function startTimer(delayMs: number, fire: () => void, keepsAlive: boolean): Timer {
  const dueMs = performance.now() + Math.max(0, delayMs)
  let handle: NodeJS.Timeout
  const scheduleCheck = (): void => {
    const remainingMs = Math.max(0, Math.ceil(dueMs - performance.now()))
    const marginMs = remainingMs >= minDelayForMarginMs ? 1 : 0
    handle = setTimeout(check, Math.min(remainingMs + marginMs, timeoutMsMax))
    if (!keepsAlive) handle.unref()
  }
  const check = (): void => {
    if (performance.now() < dueMs) scheduleCheck()
    else fire()
  }
  scheduleCheck()
  return { cancel: () => clearTimeout(handle) }
}
