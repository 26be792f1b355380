/** A node exits in time after SIGTERM. It logs any work that was not cancelled. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import t from 'tap'

const source = path.join(import.meta.dirname, '../../../src/platform')
const program = `
  import { createServer } from 'node:net'
  import { forceExitAfterDeadline } from '${source}/runtime/exit-deadline.ts'
  import { openLog } from '${source}/log.ts'
  import { systemClock } from '${source}/clock.ts'
  const stop = new AbortController()
  const { log, flush } = await openLog({ level: 'info' })
  forceExitAfterDeadline(stop.signal, { log, flush, step: () => 'closing the log' })
  const lifetime = new AbortController()
  const clock = systemClock(lifetime.signal)
  clock.after(60_000, () => {})
  const server = createServer().listen(0)
  process.on('SIGTERM', () => {
    stop.abort()
    clock.after(10, () => {
      process.stdout.write('stopped\\n')
      lifetime.abort()
    })
    if (process.argv.includes('closes')) server.close()
  })
  server.once('listening', () => process.stdout.write('ready\\n'))
`

async function runUntilTerm(...args: string[]): Promise<{ code: unknown; output: string }> {
  const child = spawn(process.execPath, ['--input-type=module', '-e', program, '--', ...args])
  t.teardown(() => child.kill('SIGKILL'))
  let output = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text
    if (text.includes('ready')) child.kill('SIGTERM')
  })
  const [code] = (await once(child, 'close')) as [unknown]
  return { code, output }
}

t.test('a process finishes its stop, and then waits for no timer of its clock', async (t) => {
  t.same(await runUntilTerm('closes'), { code: 0, output: 'ready\nstopped\n' })
})

t.test('work that was not cancelled is logged, and does not delay the exit', async (t) => {
  const { code, output } = await runUntilTerm()
  t.equal(code, 0)
  t.match(output, /"step":"closing the log"/)
  t.match(output, /"open":"[^"]*TCPServerWrap/)
})
