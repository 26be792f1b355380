/**
 * Lets only one process at a time do some work. The kernel releases the lock when the process that holds it
 * ends.
 */
import { spawn } from 'node:child_process'
import { say } from './project.mjs'

/** A process that waits longer than this for the lock prints `waitingMessage`. */
const messageDelayMs = 500
/** The message is repeated, because `npm start` stops a build that shows no progress for a minute. */
const messageRepeatMs = 30_000

/**
 * Runs `work` while no other process holds the lock on the same `directory`. Without flock(1) there is no
 * lock, and `work` runs immediately.
 */
export async function withLock(directory, waitingMessage, work) {
  const release = await acquireLock(directory, waitingMessage)
  try {
    return await work()
  } finally {
    release()
  }
}

function acquireLock(directory, waitingMessage) {
  return new Promise((resolve) => {
    // The script holds the lock until its input ends, which also happens when this process ends.
    const script = 'echo taken; exec cat >/dev/null'
    const holder = spawn('flock', [directory, 'sh', '-c', script], {
      stdio: ['pipe', 'pipe', 'ignore'],
    })
    const timer = setTimeout(() => say(waitingMessage), messageDelayMs)
    const repeater = setInterval(() => say(waitingMessage), messageRepeatMs)
    const finish = () => {
      clearTimeout(timer)
      clearInterval(repeater)
      resolve(() => holder.stdin.end())
    }
    holder.on('error', finish)
    holder.stdin.on('error', () => undefined)
    holder.stdout.on('data', finish)
    holder.on('close', finish)
  })
}
