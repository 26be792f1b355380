/**
 * Checks that the tests catch known bugs. Each patch in this directory reproduces a bug from another system.
 * `runner.ts` loads the patched code and runs the test named in the patch header. That test must fail, with the
 * expected failure in its output.
 *
 * The header has these lines, before the first `--- a/…`:
 *
 *     Bug: the number at the beginning of the patch's file name, a dot, and a description of the bug
 *     Source: where the bug was found first
 *     Test: the file, a colon, and the title of the test
 *     Failing assertion: a regular expression that matches the assertion's message or diff in the test's output
 *     Note: optional; how the bug here differs from the original
 */
import { type ChildProcess, execFile, fork } from 'node:child_process'
import { cp, mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { BugOutput, BugRun } from './runner.ts'

const root = path.resolve(import.meta.dirname, '../..')

/** A test that takes longer is reported as hanging, and the bug counts as missed. */
const timeoutMs = 60_000

export interface Plant {
  readonly name: string
  readonly number: number
  readonly bug: string
  readonly source: string
  /** The path of the test file, relative to the repository. */
  readonly file: string
  readonly test: string
  readonly failure: RegExp
  readonly patch: string
}

export type Verdict =
  | { readonly kind: 'caught' }
  | { readonly kind: 'missed'; readonly why: string; readonly output: string }

const missedVerdict = (why: string, output = ''): Verdict => ({ kind: 'missed', why, output })

/** If the header is incomplete, throws an error that names the missing line. */
export function parsePlant(name: string, patch: string): Plant {
  const header = patch.slice(0, Math.max(0, patch.search(/^(?:diff|---) /m)))
  const field = (word: string): string => {
    const found = new RegExp(`^${word}: (.+)$`, 'm').exec(header)?.[1]
    if (found === undefined) throw new Error(`${name}: its header has no line "${word}: …"`)
    return found
  }
  const [, number, bug = ''] = /^(\d+)\. (.+)$/.exec(field('Bug')) ?? []
  if (number === undefined) throw new Error(`${name}: its bug has no number`)
  const [, file = '', test] = /^(\S+\.test\.ts): (.+)$/.exec(field('Test')) ?? []
  if (test === undefined) throw new Error(`${name}: "Test" is a file, a colon and a name`)
  const failure = new RegExp(field('Failing assertion'))
  return { name, number: Number(number), bug, source: field('Source'), file, test, failure, patch }
}

export async function readPlants(): Promise<readonly Plant[]> {
  const names = (await readdir(import.meta.dirname)).filter((name) => name.endsWith('.patch'))
  return Promise.all(
    names
      .toSorted()
      .map(async (name) =>
        parsePlant(name, await readFile(path.join(import.meta.dirname, name), 'utf8')),
      ),
  )
}

/** The environment without the settings of tap and git, in case one of them runs this process. */
const cleanEnvironment = (): Record<string, string | undefined> =>
  Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^_?TAP|^GIT_|^NODE_OPTIONS$/.test(name)),
  )

/** The files that a patch changes. */
const filesOf = (patch: string): readonly string[] =>
  [...patch.matchAll(/^\+\+\+ b\/(\S+)$/gm)].map(([, file]) => file as string)

type Patched =
  | { readonly kind: 'changed'; readonly files: Readonly<Record<string, string>> }
  | { readonly kind: 'outdated'; readonly output: string }

/** Applies a patch to copies of its files. */
async function applyPatch(patch: string): Promise<Patched> {
  const directory = await mkdtemp(path.join(tmpdir(), 'jangada-planted-'))
  try {
    const files = filesOf(patch)
    for (const file of files) await cp(path.join(root, file), path.join(directory, file))
    const output = await gitApply(directory, patch)
    if (output !== undefined) return { kind: 'outdated', output }
    const texts = files.map(async (file) => [
      file,
      await readFile(path.join(directory, file), 'utf8'),
    ])
    return { kind: 'changed', files: Object.fromEntries(await Promise.all(texts)) }
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Returns the error message, or undefined on success. */
function gitApply(directory: string, patch: string): Promise<string | undefined> {
  // Keeps git from finding an enclosing repository. Inside a repository, `git apply` would skip untracked files.
  const env = { ...cleanEnvironment(), GIT_CEILING_DIRECTORIES: path.dirname(directory) }
  return new Promise((resolve) => {
    const child = execFile(
      'git',
      ['apply', '-C1', '-'],
      { cwd: directory, env },
      (error, _stdout, stderr) => resolve(error === null ? undefined : stderr),
    )
    child.stdin?.end(patch)
  })
}

/** Runs tests with planted bugs in another process, one at a time. */
export class BugRunner {
  #child: ChildProcess | undefined

  /** Resolves to the TAP output, or to undefined when the test has not ended after `timeoutMs`. */
  run(bugRun: BugRun): Promise<string | undefined> {
    const child = this.#child?.connected === true ? this.#child : startProcess()
    this.#child = child
    return new Promise((resolve) => {
      const end = (output: string | undefined): void => {
        clearTimeout(timer)
        child.removeAllListeners()
        resolve(output)
      }
      const timer = setTimeout(() => {
        this.stop()
        end(undefined)
      }, timeoutMs)
      // tap sends IPC messages too. They have no `output`, and are ignored.
      child.on('message', (message: Partial<BugOutput>) => {
        if (message.output !== undefined) end(message.output)
      })
      child.on('exit', () => end(''))
      child.send(bugRun)
    })
  }

  stop(): void {
    this.#child?.kill('SIGKILL')
    this.#child = undefined
  }
}

function startProcess(): ChildProcess {
  // Disable the timeout of tap's root test, and keep tap from reporting filtered-out tests as skipped.
  const env = { ...cleanEnvironment(), TAP_TIMEOUT: '0', TAP_FILTER_QUIETLY: '1' }
  // Processes share their cache of compiled modules only if they have the same V8 flags.
  const execArgv = [...process.execArgv, '--disable-warning=ExperimentalWarning']
  return fork(path.join(import.meta.dirname, 'runner.ts'), { cwd: root, env, execArgv })
}

/** Finds the result of the top-level test `name` in TAP output. */
function resultOf(output: string, name: string): 'ok' | 'not ok' | undefined {
  const found = new RegExp(`^(ok|not ok) \\d+ - ${RegExp.escape(name)}(?: #.*)?$`, 'm').exec(output)
  return found?.[1] as 'ok' | 'not ok' | undefined
}

/**
 * Returns the failed assertions in TAP output with their details, but without the quoted source
 * code, which may contain the text of other assertions.
 */
export function failuresIn(output: string): string {
  const failures = output.matchAll(/^( +)not ok .*\n(?:\1 {2}---\n[^]*?\n\1 {2}\.\.\.$)?/gm)
  return [...failures]
    .map(([failure]) => failure.replaceAll(/^( *)source: .*\n(?:\1 .*\n|\s*\n)*/gm, ''))
    .join('\n')
}

/** Plants a bug, and runs the test that should catch it. */
export async function runWithBug(runner: BugRunner, plant: Plant): Promise<Verdict> {
  const { name, file, test, failure } = plant
  const patched = await applyPatch(plant.patch)
  if (patched.kind === 'outdated') {
    return missedVerdict(
      `test/planted/${name} does not apply any more: the source has changed around it. Plant the ` +
        'bug by hand in a copy of the source, see its test fail, and put the difference in place of ' +
        `the old one, below its header.\n${patched.output}`,
    )
  }
  const output = await runner.run({ file, test, changed: patched.files })
  if (output === undefined) return missedVerdict('the test does not end')
  const result = resultOf(output, test)
  if (result === undefined) return missedVerdict(`${file} has not run the test "${test}"`, output)
  if (result === 'ok') return missedVerdict('the test passes although the bug is present', output)
  if (failure.test(failuresIn(output))) return { kind: 'caught' }
  return missedVerdict(`the test fails, but no failure matches ${String(failure)}`, output)
}
