import type { Clock } from '../../../src/ports/clock.ts'
import { clock as system } from './fixture.ts'

/**
 * A clock that advances by `msPerRead` each time `monotonicMs` is called. `loopReleases` counts how often the code
 * under test releases the event loop.
 */
export function slowClock(msPerRead: number): Clock & { loopReleases: number } {
  let nowMs = 0
  const clock = {
    loopReleases: 0,
    wallMs: () => nowMs,
    monotonicMs: () => (nowMs += msPerRead),
    atEndOfLoopTurn: (then: () => void) => {
      clock.loopReleases += 1
      system.atEndOfLoopTurn(then)
    },
    after: (delayMs: number, then: () => void) => {
      clock.loopReleases += 1
      return system.after(delayMs, then)
    },
  }
  return clock
}
