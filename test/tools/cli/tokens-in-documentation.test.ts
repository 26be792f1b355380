/**
 * No document, help text or hint puts a token on a command line: `ps` shows the arguments of every process to
 * every user of the machine.
 */
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import * as config from '../../../src/daemon/config.ts'
import { makeTestCluster } from './fixture.ts'

const defaults = {
  stateDirectory: config.defaultStateDirectory,
  socketPath: config.defaultSocketPath,
  dockerSocket: config.defaultDockerSocket,
  ports: config.defaultPorts,
  endpoint: undefined,
  token: undefined,
  tokenFile: undefined,
}

const root = path.join(import.meta.dirname, '..', '..', '..')
const filesIn = (folder: string): string[] =>
  readdirSync(path.join(root, folder), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => path.join(entry.parentPath, entry.name))

/**
 * Matches a token on a command line:
 * - `--token VALUE`, except in the error message that begins with "--token would show"
 * - a literal token after `jangada` (tokens begin with `A1.` or `J1.`)
 * - `JANGADA_TOKEN=…` after `sudo` or `env`, where the assignment is a visible argument too
 */
const tokenAsArgument =
  /--token[ =](?!would show)|jangada[^\n`"']* [AJ]1\.|(?:sudo|env) [^\n`]*JANGADA_TOKEN=/

t.test('the pattern finds tokens on command lines', async (t) => {
  for (const line of [
    'jangada join 10.0.0.1 --token J1.…',
    'jangada --token=$TOKEN units',
    'sudo JANGADA_TOKEN=A1.x jangada units',
  ]) {
    t.match(line, tokenAsArgument)
  }
})

t.test('no file of the project shows a token on a command line', async (t) => {
  const files = [
    ...['README.md', 'ARCHITECTURE.md', 'CONTRIBUTING.md'].map((name) => path.join(root, name)),
    ...['docs', 'cloud-config', 'examples', 'systemd', 'ipxe', 'src', 'rack', 'scripts'].flatMap(
      filesIn,
    ),
  ]
  t.ok(files.length > 100)
  for (const file of files) {
    const found = tokenAsArgument.exec(readFileSync(file, 'utf8'))?.[0]
    if (found !== undefined) t.fail(`${path.relative(root, file)}: ${found}`)
  }
})

t.test('--token is refused, and the error names the safe alternatives', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const refused = await jangada('units --token A1.x')
  t.match(refused, { code: 2, out: '', err: /use --token-file or \$JANGADA_TOKEN/ })
  t.notMatch((await jangada('units --help')).out, /--token[ =]/)
})

t.test(
  'a command reads its token from a file, from a variable, or from the file that a variable names',
  async (t) => {
    const { jangada, files } = await makeTestCluster(t)
    const token = (await jangada('token add --scope read')).out.trim()
    files.set('token', `${token}\n`)
    const bearers: unknown[] = []
    const run = (line: string, changes: object = {}) =>
      jangada(`events --endpoint https://h ${line}`.trim(), {
        defaults: { ...defaults, ...changes },
        openNode: (target) => {
          bearers.push(target.kind === 'tls' ? target.bearer : undefined)
          throw new Error('token recorded; no need to connect')
        },
      }).catch(() => undefined)
    await run('--token-file token', { token: 'A1.other' })
    await run('', { token })
    await run('', { tokenFile: 'token' })
    t.equal(bearers.length, 3)
    t.equal(new Set(bearers).size, 1)
    t.ok(bearers[0])
    const missing = await jangada('events --endpoint https://h --token-file none')
    t.match(missing, { code: 2, err: /the token file none does not exist/ })
    t.match(await jangada('events --endpoint https://h'), { code: 2, err: /--token-file/ })
  },
)
