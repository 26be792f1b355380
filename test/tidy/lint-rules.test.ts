/** Lints samples with the project's configuration, so that a rule that no longer fires is noticed. */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t from 'tap'
import { root } from './source.ts'

const functionOf = (lines: number): string =>
  `export function f() {\n${'  g()\n'.repeat(lines - 2)}}`

const classWith = (members: string): string => `export class A { ${members}; other() {} }`

type Sample = readonly [folder: string, code: string, rule?: string]

const refused: readonly Sample[] = [
  ['src/node', functionOf(61), 'max-lines-per-function'],
  ['test', functionOf(61), 'max-lines-per-function'],
  ['scripts', functionOf(61), 'max-lines-per-function'],
  ['test', 'f({ ...{ a, b }, c })', 'no-literal-spread'],
  ['test', 'f({ ...({ a, b } as const), c })', 'no-literal-spread'],
  ['scripts', "f(...['-m', size], c)", 'no-literal-spread'],
  ['test', 'export const [a, b] = [x, y]', 'no-packed-declaration'],
  ['test', 'export const [a, b] = [x, y] as const', 'no-packed-declaration'],
  ['test', '[a, b] = [x, y]', 'no-packed-assignment'],
  ['test', 'f((a += 1))', 'no-inner-assignment'],
  ['test', 'a = b = 0', 'no-inner-assignment'],
  ['test', 'f(a ? (b ? 1 : 2) : 3)', 'no-conditional-tree'],
  ['test', 'f(a ? 1 : b ? 2 : c ? 3 : 4)', 'no-conditional-tree'],
  ['test', 'f(a ? 1\n: b ? 2 : 3)', 'no-conditional-tree'],
  ['test', 'f({ difference: from && to && { from, to } })', 'no-guarded-object'],
  ['test', 'void new Deliveries()', 'no-void-construction'],
  ['src/node', classWith('constructor() { followViews(views) }'), 'no-work-in-constructor'],
  ['src/node', classWith('constructor() { void f() }'), 'no-work-in-constructor'],
  ['src/node', classWith('a = new Runner().wakeAfter(1)'), 'no-work-in-constructor'],
  ['src/node', classWith('a = views.map((view) => follow(view))'), 'no-work-in-constructor'],
  ['src/node', classWith('a = this.#b(); #b() { clock.after(1, f) }'), 'no-work-in-constructor'],
  ['src/node', classWith('a = this.#b(); async #b() { await f() }'), 'no-work-in-constructor'],
  ['src/daemon', classWith('a = { b: pollGateways() }'), 'no-work-in-constructor'],
  ['test', 'new Deliveries()', 'no-new'],
  ['test', 'isReady && start()', 'no-unused-expressions'],
  ['test', 'f(() => (stop(), 1))', 'no-sequences'],
  ['test', "export { assert } from 'fast-check'", 'no-restricted-imports'],
  ['src/node', 'f(Date.now())', 'no-restricted-properties'],
  ['rack', 'f(Date.now())', 'no-restricted-properties'],
  ['src/node', 'f(new Date())', 'no-current-date'],
  ['src/node', 'f(performance.now())', 'no-restricted-properties'],
  ['src/node', 'f(process.hrtime.bigint())', 'no-restricted-properties'],
  ['src/node', 'f(Math.random())', 'no-restricted-properties'],
  ['src/node', "f(process.env['HOME'])", 'no-restricted-properties'],
  ['src/node', 'setTimeout(f, 1)', 'no-restricted-globals'],
  ['src/node', 'setInterval(f, 1)', 'no-restricted-globals'],
  ['src/core', 'setImmediate(f)', 'no-restricted-globals'],
  ['src/node', 'globalThis.setTimeout(f, 1)', 'no-restricted-properties'],
  ['rack', "export { setTimeout } from 'node:timers/promises'", 'no-restricted-imports'],
  ['src/node', "disk.makeDirectory('a')", 'no-restricted-properties'],
  ['src/platform', "disk.makeDirectory('a')", 'no-restricted-properties'],
  ['src/base', "f(row.message.startsWith('killed'))", 'no-message-matching'],
  ['src/core', 'f(stage?.detail?.toLowerCase().includes(word))', 'no-message-matching'],
  ['src/node', "f(pattern.test(lastReason ?? ''))", 'no-message-matching'],
  ['src/node', 'f(describeError(error).match(pattern))', 'no-message-matching'],
  ['src/dashboard', "f(message.split('. Next: '))", 'no-message-matching'],
  ['src/tools/cli', "f(reason === 'it has ended')", 'no-message-matching'],
  [
    'src/core',
    "const ended = 'it has ended'; f(() => ended !== error?.message)",
    'no-message-matching',
  ],
  [
    'src/core',
    "import { endedText } from './a.ts'; f(reason === endedText)",
    'no-message-matching',
  ],
  ['src/core', "switch (message) { case 'it has ended': f() }", 'no-message-matching'],
  ['src/tools/cli', "f(row?.sub === 'lost')", 'no-systemd-words'],
  ['src/core', 'export async function f() {}', 'no-async-await'],
  ['src/core', 'export const a = await f()', 'no-promise'],
  ['src/core', 'f(Promise.resolve())', 'no-promise'],
  ['src/core', 'export type A = Promise<void>', 'no-promise'],
]

const accepted: readonly Sample[] = [
  ['src/node', functionOf(60)],
  ['src/node', classWith('a = new View(() => runner.wake()); start() { follow(this.a) }')],
  ['src/node', classWith('a = this.b(); b() { return c ? this.b() : followedUnits() }')],
  ['src/core', "f(run.reason === 'dependency', message === '', a.message === b.message)"],
  ['src/core', "f(reasons.includes(reason), message.replaceAll('`', ''))"],
  ['src/platform', "f(error.message.includes('no such image'))"],
  ['src/node', "f([['-m', size], '-q'].flat(), { ...(a && b && { c }) })"],
  ['src/node', 'export const [first] = [...a, ...b]'],
  ['src/node', '[a, b] = [b, a]'],
  ['src/node', 'f((value) => (a = value))'],
  ['src/node', 'f(a < b ? -1 : a > b ? 1 : 0)'],
  ['src/node', 'f(new Date(nowMs), `${a} Date.now()`)'],
  ['src/platform', 'setTimeout(f, Date.now(), new Date(), Math.random(), process.env)'],
]

interface Report {
  readonly diagnostics: readonly { readonly filename: string; readonly code?: string }[]
}

/** Returns the names of the rules that each sample breaks. */
function lint(samples: readonly Sample[]): string[][] {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-lint-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  for (const file of ['.oxlintrc.json', 'scripts/lib/lint-rules.mjs']) {
    cpSync(path.join(root, file), path.join(directory, file))
  }
  const files = samples.map(([folder, code], at) => {
    const file = `${folder}/${at}.${folder === 'scripts' ? 'mjs' : 'ts'}`
    mkdirSync(path.join(directory, folder), { recursive: true })
    writeFileSync(path.join(directory, file), `${code}\n`)
    return file
  })
  const oxlint = path.join(root, 'node_modules/oxlint/bin/oxlint')
  const args = [oxlint, '--format=json', '--threads=1', ...files]
  const { stdout } = spawnSync(process.execPath, args, { cwd: directory, encoding: 'utf8' })
  const { diagnostics } = JSON.parse(stdout) as Report
  return files.map((file) =>
    diagnostics
      .filter(({ filename }) => filename === file)
      .map(({ code = 'syntax' }) => code.replace(/^.*\((.*)\)$/, '$1')),
  )
}

t.test('the linter refuses each bad sample by its rule, and accepts the good ones', async (t) => {
  const samples = [...refused, ...accepted]
  const broken = lint(samples)
  for (const [at, [folder, code, rule]] of samples.entries()) {
    t.same(broken[at], rule === undefined ? [] : [rule], `${folder}: ${code.split('\n')[0]}`)
  }
})
