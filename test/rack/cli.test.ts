import t from 'tap'
import { type RackEnvironment, runRackCli } from '../../rack/cli.ts'
import { rackError } from '../../rack/until.ts'
import { rackDependencies } from './dependencies.ts'

/** Runs a command line, with `commands` in place of the real actions. */
async function jangadaRack(line: string, commands: object = {}) {
  const printed = { out: '', err: '' }
  const code = await runRackCli(line.split(' ').filter(Boolean), {
    commands: commands as RackEnvironment['commands'],
    context: { deps: rackDependencies(), print: (text) => (printed.out += `${text}\n`) },
    defaultBinary: '/built/jangada',
    printError: (text) => (printed.err += `${text}\n`),
  })
  return { code, ...printed }
}

t.test('commands get parsed options, and exec gets everything after --', async (t) => {
  const calls: unknown[] = []
  const exitsWith = (code: number) => async (_: unknown, args: unknown) => {
    calls.push(args)
    return code
  }
  const commands = { exec: exitsWith(7), up: exitsWith(0) }
  t.equal((await jangadaRack('exec n1 --name a -- docker ps -a --format x', commands)).code, 7)
  t.equal((await jangadaRack('up --hosts 2 --blank 1 --disk 1G --replace', commands)).code, 0)
  t.equal((await jangadaRack('up --binary other', commands)).code, 0)
  t.same(calls[0], { name: 'a', machine: 'n1', command: ['docker', 'ps', '-a', '--format', 'x'] })
  t.match(calls.slice(1), [
    { hosts: 2, blanks: 1, diskBytes: 2 ** 30, replace: true, binary: '/built/jangada' },
    { hosts: 3, binary: 'other' },
  ])
})

t.test('every command has help that begins with its usage', async (t) => {
  const { out } = await jangadaRack('--help')
  const names = [...out.matchAll(/^ {2}jangada-rack ([a-z-]+)/gm)].map(([, name = '']) => name)
  t.ok(names.includes('power-off'), out)
  for (const name of names) {
    const usage = new RegExp(`^jangada-rack ${name}\\b`)
    t.match(await jangadaRack(`${name} --help`), { code: 0, out: usage }, name)
  }
})

t.test('a usage error says what is wrong, and points to --help', async (t) => {
  for (const [line, err] of [
    ['', /the command is missing.*\nnext: jangada-rack --help/],
    ['juggle', /unknown argument: juggle.*\nnext: jangada-rack --help/],
    ['up --disk big', /not a size such as 8G.*\nnext: jangada-rack up --help/],
  ] as const) {
    t.match(await jangadaRack(line), { code: 2, out: /^$/, err }, line)
  }
})

t.test('an error quotes the log lines of its message, without control characters', async (t) => {
  const error = rackError('it failed:\nfirst\nnext: \u001b[2J', 'retry')
  t.same(await jangadaRack('ls', { ls: () => Promise.reject(error) }), {
    code: 1,
    out: '',
    err: 'jangada-rack: it failed: (JGD_RACK)\n  | first\n  | next: \\u001b[2J\nnext: retry\n',
  })
})
