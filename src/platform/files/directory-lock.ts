/** An exclusive lock on a directory (flock(2)). It also excludes processes in other namespaces. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'

/** A process that was just killed may hold its lock for a moment longer. */
const waitSeconds = 2
/** Any exit code that flock(1) does not use for its own errors. */
const conflictCode = 100

/**
 * Locks the directory until this process ends. Resolves with false if another process holds the lock. Rejects if the
 * directory cannot be opened or locked, or if util-linux is missing.
 *
 * Node has no `flock`. So flock(1) locks a descriptor that it inherits, and this process keeps that descriptor open.
 */
export async function lockDirectory(directory: string): Promise<boolean> {
  const descriptor = openSync(directory, 'r')
  let code: unknown
  try {
    const args = [`--timeout=${waitSeconds}`, `--conflict-exit-code=${conflictCode}`, '0']
    ;[code] = await once(spawn('flock', args, { stdio: [descriptor, 'ignore', 'ignore'] }), 'exit')
  } finally {
    if (code !== 0) closeSync(descriptor)
  }
  if (code === 0 || code === conflictCode) return code === 0
  throw new Error(`flock ended with ${String(code)}`)
}
