/** Runs `jangada` in a process of its own, for tests of signals and of closed output. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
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
  child.stderr.setEncoding('utf8').on('data', (text: string) => (err += text))
  const ended = once(child, 'close').then(() => ({ code: child.exitCode, err }))
  return { child, ended }
}
