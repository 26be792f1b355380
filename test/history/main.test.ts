/** Tests the command line of `npm run history`. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t from 'tap'
import { run } from '../../rack/processes/processes.ts'

const runHistory = (...args: string[]) =>
  run([process.execPath, path.join(import.meta.dirname, 'main.ts'), ...args])

t.test('invalid options are refused before the binary is built', async (t) => {
  const invalid: readonly (readonly [string[], RegExp])[] = [
    [[], /JGD_USAGE: --out FILE/],
    [['--out', 'x', '--faults', 'kill,fire'], /there is no fault "fire"/],
    [['--out', 'x', '--seconds', 'long'], /--seconds must be a whole number from 1/],
    [['--out', 'x', '--clients', '0'], /--clients must be a whole number from 1/],
    [['--speed', '9'], /--speed/],
    [['--check', '/nowhere/at/all'], /\/nowhere\/at\/all/],
  ]
  for (const [args, message] of invalid) {
    t.match(await runHistory(...args), { code: 2, stdout: '', stderr: message }, args.join(' '))
  }
})

t.test('`--check` names the line that is not linearizable', async (t) => {
  const directory = await mkdtemp(path.join(tmpdir(), 'jangada-history-'))
  t.teardown(() => rm(directory, { recursive: true, force: true }))
  const file = path.join(directory, 'file')
  const operationLine = (op: string, value: string | null, start: number): string =>
    JSON.stringify({
      client: 1,
      op,
      key: 'k',
      value,
      expected: null,
      ok: true,
      start,
      end: start + 5,
    })
  await writeFile(file, `${operationLine('put', 'a', 0)}\n${operationLine('get', 'a', 10)}\n`)
  t.match(await runHistory('--check', file), { code: 0, stdout: /2 operations on 1 keys/ })
  await writeFile(file, `${operationLine('put', 'a', 0)}\n${operationLine('get', null, 10)}\n`)
  const { code, stdout } = await runHistory('--check', file)
  t.equal(code, 1)
  t.match(stdout, /No order explains line 2:/)
  t.match(stdout, /possible values: .a value that no client read/)
  await writeFile(file, 'hello\n')
  t.match(await runHistory('--check', file), { code: 2, stderr: /line 1 is not JSON/ })
})
