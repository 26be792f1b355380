import { spawn } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'

/** Asks two questions, as `jangada secret registry login` does. */
const program = `
import { systemTerminal } from '${new URL('../../src/platform/terminal.ts', import.meta.url).href}'
for (const question of ['name', 'password']) {
  process.stdout.write(question + '?')
  for await (const bytes of systemTerminal().read(new AbortController().signal)) {
    process.stdout.write(String(bytes))
    break
  }
}`

t.test('a process that reads a second time waits for input', async (t) => {
  const child = spawn(process.execPath, ['--input-type=module', '-e', program])
  let output = ''
  child.stdout.on('data', (bytes: Buffer) => {
    output += String(bytes)
    if (output === 'name?') child.stdin.write('ci ')
    if (output === 'name?ci password?') child.stdin.write('secret')
  })
  child.stdin.on('error', () => undefined)
  await once(child, 'close')
  t.equal(output, 'name?ci password?secret')
})
