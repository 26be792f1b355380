/** Runs `jangada` in a process of its own, for tests of signals and of closed output. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { open } from 'node:fs/promises'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import type { Test } from 'tap'

const program = path.join(import.meta.dirname, '../../../src/main.ts')

/** `directory` is the working directory and the home directory of the process. */
export function startProgram(t: Test, directory: string, line: string) {
  const child = spawn(process.execPath, [program, ...line.split(' ')], {
    cwd: directory,
    env: { HOME: directory },
  })
  t.teardown(() => void child.kill('SIGKILL'))
  let err = ''
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => (err += chunk))
  const ended = once(child, 'close').then(() => ({ code: child.exitCode, err }))
  return { child, ended }
}

/** Resolves with the outcome of a command whose writes to standard output all fail, as on a full disk. */
export async function runWithBrokenOutput(t: Test, directory: string, line: string) {
  await using readOnly = await open(program)
  const child = spawn(process.execPath, [program, ...line.split(' ')], {
    env: { HOME: directory },
    stdio: ['ignore', readOnly.fd, 'pipe'],
  })
  t.teardown(() => void child.kill('SIGKILL'))
  const [err] = await Promise.all([text(child.stderr!), once(child, 'close')])
  return { code: child.exitCode, err }
}
