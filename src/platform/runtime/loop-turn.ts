/**
 * Runs callbacks at the end of an event loop turn: after all events of that turn are handled, and before the
 * next turn.
 */

let callbacks: (() => void)[] = []
let isScheduled = false

/**
 * Calls `callback` once at the end of this turn. If `callback` registers another callback, the new callback runs at
 * the end of this turn too. For example, one callback handles all messages of the turn and writes the
 * responses, and the next callback sends these responses together.
 */
export function atEndOfLoopTurn(callback: () => void): void {
  callbacks.push(callback)
  if (isScheduled) return
  isScheduled = true
  setImmediate(run)
}

function run(): void {
  let done = 0
  try {
    while (done < callbacks.length) {
      done += 1
      callbacks[done - 1]?.()
    }
  } finally {
    // Callbacks are left only when one of them threw an error.
    callbacks = callbacks.slice(done)
    isScheduled = callbacks.length > 0
    if (isScheduled) setImmediate(run)
  }
}
