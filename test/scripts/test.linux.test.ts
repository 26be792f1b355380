/** `npm test` itself, in a copy of the project that has only a few small tests. */
import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'

const repository = path.join(import.meta.dirname, '../..')
const notRoot = 'process.getuid = () => 1000'
const onMac = "Object.defineProperty(process, 'platform', { value: 'darwin' })"

const testFile = (body: string): string => `import t from 'tap'\n${body}\n`
const passing = testFile("t.test('a', async (t) => t.pass())")
const failing = testFile("t.test('a', async (t) => t.fail('broken'))")

/** Returns a function that runs `npm test` there. `pretend` is JavaScript that runs first. */
function makeProject(t: Test, tests: Record<string, string>) {
  const directory = t.testdir({ test: tests })
  for (const name of ['scripts', 'package.json', 'package-lock.json', '.taprc']) {
    cpSync(path.join(repository, name), path.join(directory, name), { recursive: true })
  }
  for (const name of ['node_modules', '.tap']) {
    symlinkSync(path.join(repository, name), path.join(directory, name))
  }
  const runTests = (pretend: string, ...args: string[]) => {
    const preload = `data:text/javascript,${encodeURIComponent(pretend)}`
    const words = ['--import', preload, path.join(directory, 'scripts/test.mjs'), ...args]
    return spawnSync(process.execPath, words, { encoding: 'utf8' })
  }
  return { directory, runTests }
}

t.test('without root, the other tests run, and the end says what was left out', async (t) => {
  const { runTests } = makeProject(t, {
    'a.test.ts': passing,
    'b.linux.test.ts': passing,
    'c.test.ts': testFile("t.test('a', { skip: 'they need a kite' }, async (t) => t.fail())"),
    'd.root.test.ts': failing,
    'e.rack.test.ts': failing,
  })
  const { status, stdout, stderr } = runTests(notRoot)
  t.same({ status, stderr }, { status: 0, stderr: '' })
  t.match(stdout, /^left out: .*\(1 file\): .*root$/m)
  t.match(stdout, /^left out: .*a kite$/m)
  t.match(stdout, /sudo .*npm test/)
  t.match(stdout, /--all.* 1 file/)
  t.match(stdout, /\n2 passed, 0 failed\n$/)
  t.match(runTests(notRoot, 'e.rack'), { status: 1, stderr: /^left out: / }, 'nothing can run')
})

t.test('on macOS, the tests that need Linux are left out', async (t) => {
  const { runTests } = makeProject(t, { 'a.test.ts': passing, 'b.linux.test.ts': failing })
  const { status, stdout } = runTests(onMac)
  t.equal(status, 0)
  t.match(stdout, /^left out: .*Linux$/m)
})

t.test('the recorded duration decides when a file runs', async (t) => {
  const { directory, runTests } = makeProject(t, {
    'a.sim.test.ts': passing,
    'b.sim.test.ts': failing,
    'durations.json': JSON.stringify({ 'test/b.sim.test.ts': 60, 'test/removed.test.ts': 1 }),
  })
  t.match(runTests(notRoot), { status: 0, stdout: /\n1 passed, 0 failed\n$/ })
  t.match(runTests(notRoot, '--slow'), { status: 1, stdout: /\n0 passed, 1 failed\n$/ })
  t.match(runTests(notRoot, '--all', '--record'), { status: 1, stdout: /\n1 passed, 1 failed\n$/ })
  const recorded = JSON.parse(readFileSync(path.join(directory, 'test/durations.json'), 'utf8'))
  t.same(Object.keys(recorded), ['test/a.sim.test.ts', 'test/b.sim.test.ts'])
  t.equal(recorded['test/b.sim.test.ts'], 60, 'a file that failed keeps its duration')
  t.match(runTests(notRoot, '--fast'), { status: 1, stderr: /--fast[^]*--slow/ })
})

t.test('a test process that cannot start fails the run', async (t) => {
  const { directory, runTests } = makeProject(t, { 'a.test.ts': passing })
  writeFileSync(path.join(directory, 'scripts/lib/test-worker.mjs'), 'process.exit(1)')
  t.match(runTests(notRoot), { status: 1, stdout: /\n0 passed, 1 failed\n$/ })
})
