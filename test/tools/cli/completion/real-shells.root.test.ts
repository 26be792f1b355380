/**
 * A user presses Tab in Debian's bash, zsh and fish, on a terminal. The binary fetches the names of units and machines
 * from a real node.
 */
import { execFileSync, spawn } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import path from 'node:path'
import t, { type Test } from 'tap'
import { binaryFile } from '../../../../rack/demo/scripts.ts'
import { unitFile } from '../../../node/api/fixture.ts'
import { makeTestCluster } from '../fixture.ts'

t.setTimeout(300_000)

const { socket, files, jangada } = await makeTestCluster(t)
const unitNames = ['web.service', 'hello@.service', 'db:main.service', String.raw`a\x2db.service`]
for (const name of unitNames) files.set(name, unitFile())
await jangada(['submit', ...unitNames])
await jangada('load hello@one hello@two --no-block')
await jangada(`context add lab --endpoint unix://${socket}`)

const home = path.dirname(socket)
const inHome = (name: string): string => path.join(home, name)
for (const folder of ['bin', 'functions', 'work/units', '.config/fish/completions']) {
  mkdirSync(inHome(folder), { recursive: true })
}
// Without this directory, fish would start a program that reads all manual pages.
mkdirSync(inHome('.local/share/fish/generated_completions'), { recursive: true })
for (const name of [
  'work/units/my app.service',
  'work/unit.txt',
  'work/job@.service',
  'alice.token',
]) {
  writeFileSync(inHome(name), '')
}
symlinkSync(binaryFile, inHome('bin/jangada'))
const scriptOf = (shell: string): Buffer => execFileSync(binaryFile, ['completion', shell])
writeFileSync(inHome('functions/_jangada'), scriptOf('zsh'))
writeFileSync(inHome('.config/fish/completions/jangada.fish'), scriptOf('fish'))

const silentNode = createServer((connection) => connection.resume()).listen(inHome('silent.sock'))
t.teardown(() => void silentNode.close())

/**
 * Each shell gets a function `jangada` that prints its arguments, so Enter shows what Tab has inserted. The completion
 * scripts still run the real binary, because `command jangada` bypasses the function.
 */
const posixSetUp = `jangada() { printf '<%s>' "$@"; echo ' ran'; }; PS1='ready> '`
const shells = {
  bash: ['bash --norc', `source <(jangada completion bash); ${posixSetUp}`],
  zsh: [
    'zsh -f',
    `autoload compinit; compinit -uD; source <(jangada completion zsh); ${posixSetUp}`,
  ],
  'zsh with $fpath': [
    'zsh -f',
    `fpath+=~/functions; autoload compinit; compinit -uD; ${posixSetUp}`,
  ],
  fish: [
    'fish',
    `set fish_autosuggestion_enabled 0; function fish_prompt; echo 'ready> '; end; ` +
      `function jangada; printf '<%s>' $argv; echo ' ran'; end`,
  ],
} as const

async function openShell(t: Test, [program, setUp]: readonly [string, string]) {
  const child = spawn('script', ['--quiet', '--command', program, '/dev/null'], {
    cwd: inHome('work'),
    env: {
      HOME: home,
      PATH: `${inHome('bin')}:/usr/bin:/bin`,
      TERM: 'xterm',
      LANG: 'C.UTF-8',
      JANGADA_ENDPOINT: `unix://${socket}`,
    },
  })
  t.teardown(async () => {
    child.stdin.end('exit\n')
    await once(child, 'close')
  })
  let screen = ''
  const changes = new EventEmitter()
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    screen += text
    changes.emit('change')
  })
  /** Types a line. Resolves at the next prompt, with the arguments of `jangada` and all output. */
  const type = async (keys: string) => {
    screen = ''
    child.stdin.write(`${keys}\n`)
    const pattern = /<([^\r\n\p{Cc}]*)> ran\r\n[^]*ready> /u
    while (!pattern.test(screen)) await once(changes, 'change')
    return { words: pattern.exec(screen)?.[1]?.split('><'), screen }
  }
  await type(`${setUp}; jangada`)
  return type
}

/** Each case has the typed keys, and the last argument that the command gets after completion. */
const cases = [
  ['unit fi\t', 'files'],
  ['kv lease gr\t', 'grant'],
  ['units --fu\t', '--full'],
  ['token add --scope dep\t', 'deploy'],
  ['token add --scope=dep\t', '--scope=deploy'],
  ['machine drain n\t2', 'n2'],
  ['stop w\t', 'web.service'],
  ['stop hel\tt\t', 'hello@two.service'],
  ['stop hello@o\t', 'hello@one.service'],
  ["stop 'db:'\t", 'db:main.service'],
  ['stop db:m\t', 'db:main.service'],
  ['stop a\t', String.raw`a\x2db.service`],
  ['cluster audit --unit=hello@t\t', '--unit=hello@two.service'],
  ['stop --context la\t', 'lab'],
  ['start w\t', 'web.service'],
  ['start job@\t', 'job@.service'],
  ['start units\tm\t', 'units/my app.service'],
  ['units --token-file ~/al\t', inHome('alice.token')],
  ['units --token-file=unit.\t', '--token-file=unit.txt'],
  ['init --state-dir un\tx', 'units/x'],
  ['machine drain job\t', 'job'],
  ['stop --endpoint unix:///nonexistent w\t', 'w'],
  [`stop --endpoint=unix://${socket} w\t`, 'web.service'],
] as const

for (const [name, shell] of Object.entries(shells)) {
  t.test(`${name} completes commands, options, names and files`, async (t) => {
    const type = await openShell(t, shell)
    // The second zsh differs only in how it loads the script.
    for (const [keys, expected] of name.includes('fpath') ? cases.slice(0, 2) : cases) {
      const { words, screen } = await type(`jangada ${keys}`)
      t.equal(words?.at(-1), expected, JSON.stringify(keys))
      if (/JGD_|_jangada/.test(screen)) t.fail(`a message disturbs the line: ${screen}`)
    }
  })
}

t.test('completion does not hang the shell when a node never responds', async (t) => {
  const type = await openShell(t, shells.bash)
  const { words } = await type(`jangada start --endpoint unix://${home}/silent.sock job\t`)
  t.equal(words?.at(-1), 'job@.service')
})
