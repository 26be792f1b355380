/** Implements `ports/Terminal` with standard input, which may be a terminal. */
import { isatty } from 'node:tty'
import type { Terminal } from '../ports/terminal.ts'

export function systemTerminal(): Terminal {
  const { stdout } = process
  return {
    isInputTty: isatty(0),
    read: readInput,
    makeRaw: () => {
      process.stdin.setRawMode(true)
      return () => void process.stdin.setRawMode(false)
    },
    // A terminal without a configured size reports 0 by 0.
    size: () => ({ rows: stdout.rows || 24, columns: stdout.columns || 80 }),
    onResize: (listener) => {
      stdout.on('resize', listener)
      return () => void stdout.off('resize', listener)
    },
  }
}

/**
 * Yields the input until `signal` aborts. Standard input then stays open but unread, so that it does not keep
 * the process alive.
 */
async function* readInput(signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const { stdin } = process
  let wake = (): void => undefined
  let hasEnded = stdin.readableEnded
  const notify = (): void => wake()
  const end = (): void => {
    hasEnded = true
    wake()
  }
  // An earlier call of this function may have unreferenced standard input.
  if ('ref' in stdin) stdin.ref()
  stdin.on('readable', notify).on('end', end).on('error', end).on('close', end)
  signal.addEventListener('abort', notify, { once: true })
  try {
    while (!signal.aborted) {
      const next = stdin.read() as Uint8Array | null
      if (next !== null) yield next
      else if (hasEnded) return
      else await new Promise<void>((resolve) => (wake = resolve))
    }
  } finally {
    signal.removeEventListener('abort', notify)
    stdin.off('readable', notify).off('end', end).off('error', end).off('close', end)
    stdin.pause()
    // A file or /dev/null has no `unref`, and does not keep the process alive.
    if ('unref' in stdin) stdin.unref()
  }
}
