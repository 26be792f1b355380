/**
 * A *story* types the commands of a page into a shell, in order, as a reader would. It adds only what the page takes
 * for granted: a running unit, the value of a placeholder, the answer to a prompt.
 */
import { spawn, spawnSync } from 'node:child_process'
import { addAbortListener, once } from 'node:events'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import type { Test } from 'tap'
import { systemClock } from '../../src/platform/clock.ts'
import type { RunResult } from '../../rack/processes/processes.ts'
import type { Rack } from '../../rack/rack.ts'
import { timeLimit } from '../../src/platform/time-limits.ts'
import { orUndefined, until } from '../../rack/until.ts'
import { type Command, isTestOrBenchmark, readPage, repository } from './pages.ts'

export interface Step {
  /**
   * Where the command runs: on a host of the rack, or on the `computer` that runs the rack. The default is `computer`
   * for `npm` and the programs in `dist`, and the story's host for all others.
   */
  readonly on?: string
  /** Runs first, in the command's shell. */
  readonly before?: string
  /** Replaces each key in the command, usually a placeholder, by its value. The shell expands the value. */
  readonly replace?: Readonly<Record<string, string>>
  /**
   * Maps prompts to answers. The command gets a terminal, and the test waits for each prompt and types its answer. The
   * shell expands the answer.
   */
  readonly answers?: Readonly<Record<string, string>>
  /** The command does not end by itself. The test sends Ctrl-C when the command has printed something. */
  readonly interruptsAfterOutput?: true
  /** Like `interruptsAfterOutput`, but the test repeats this script to make the command print. */
  readonly outputTrigger?: string
  /** Retries the command until it gives the expected result. For commands that a human reader would run later. */
  readonly retriesUntilSuccess?: true
  /** The expected exit code of an inline command, which cannot have an `exits with N` comment. */
  readonly exitCode?: number
  readonly prints?: RegExp
  /** The test saves the output to this file in the page's directory. */
  readonly saves?: string
  /** Runs after the command in its shell, and must succeed. */
  readonly after?: string
}

export interface Story {
  readonly page: string
  /** The commands to run. The default is the commands in the code blocks of the page. */
  readonly commands?: readonly Command[]
  /** Filters `commands`. By default, all of them run. */
  readonly selects?: (command: Command) => boolean
  /** The host of the commands. The default is `n1`. */
  readonly on?: string
  /** These scripts run on that host, before the first and after the last command. */
  readonly prepare?: string
  readonly cleanUp?: string
  /** The replacements for all commands; see `Step`. */
  readonly replace?: Step['replace']
  /** Each step applies to the commands that begin with its key. The longest key wins. */
  readonly steps?: Readonly<Record<string, Step>>
}

export interface StoryEnvironment {
  /** Resolves with the rack, which a command of the page may have started. */
  readonly rack: () => Promise<Rack>
  /** The time limit of each command, on an idle computer. */
  readonly timeoutMs: number
  /** Receives each command as the page shows it, without its comment. */
  readonly onCommand?: (place: string, command: string, output: string) => void
}

export const inSections =
  (...sections: readonly string[]) =>
  ({ section }: Command): boolean =>
    sections.includes(section)

export const commandsOf = ({ page, commands, selects = () => true }: Story): Command[] =>
  (commands ?? readPage(page).commands).filter((each) => !isTestOrBenchmark(each) && selects(each))

/** Hosts share the repository with the computer, so a page has the same directory everywhere. */
const workDirectory = path.join(repository, `.cache/docs-${process.pid}`)
export const directoryOf = (page: string): string =>
  path.join(workDirectory, path.basename(page, '.md'))
export const removeDirectories = (): void => rmSync(workDirectory, { recursive: true, force: true })

/** Creates the page's working directory, which resembles the repository and has the files that the page shows. */
export function prepareDirectory(page: string): string {
  const directory = directoryOf(page)
  if (existsSync(directory)) return directory
  mkdirSync(directory, { recursive: true })
  cpSync(path.join(repository, 'examples'), path.join(directory, 'examples'), { recursive: true })
  for (const name of ['dist', 'docs', 'systemd']) {
    symlinkSync(path.join(repository, name), path.join(directory, name))
  }
  // Otherwise curl exits with 0 after an HTTP error.
  writeFileSync(path.join(directory, '.curlrc'), 'fail\n')
  for (const [name, text] of readPage(page).files) {
    const file = path.join(directory, name)
    mkdirSync(path.dirname(file), { recursive: true })
    writeFileSync(file, text)
  }
  return directory
}

/**
 * Runs the script `$2` in a new bash, restoring the working directory, variables and functions that the previous shell
 * saved in `$1`. The output goes through a file, because a command in the background would keep a pipe open.
 */
const sessionScript = `
exec >"$1.output" 2>&1
export CURL_HOME=\${1%.*}
inherited=$(export -p)
cd "\${1%.*}"
[ -e "$1" ] && source "$1"
trap '{ export -p | grep -vxF "$inherited"; declare -f; echo "cd \${PWD@Q}"; } >"$1"' EXIT
eventually() { until "$@"; do sleep 0.2; done; }
set -a -e -o pipefail
eval "$2"`

type Result = Pick<RunResult, 'code' | 'timedOut'> & { readonly output: string }

async function runScript(
  stage: StoryEnvironment,
  page: string,
  place: string,
  script: string,
  testEnd: AbortSignal,
): Promise<Result> {
  const state = `${prepareDirectory(page)}.${place}`
  const argv = ['bash', '-c', sessionScript, 'bash', state, script]
  const { timeoutMs } = stage
  const { code, timedOut } = await (place === 'computer'
    ? runOnComputer(argv, AbortSignal.any([testEnd, AbortSignal.timeout(timeLimit(timeoutMs))]))
    : (await stage.rack()).exec(place, argv, { timeoutMs }))
  const output = readFileSync(`${state}.output`, 'utf8')
  // Remove the file, so that a command in the background cannot write into the output of the next script.
  rmSync(`${state}.output`)
  return { code, timedOut, output }
}

/**
 * Runs a program outside the rack. Only here does it inherit the user's environment, which npm and apt may need.
 * `deadline` ends it with all its descendants, because a shell that is ended alone leaves its command running.
 */
export async function runOnComputer(
  [program = '', ...args]: readonly string[],
  deadline: AbortSignal,
): Promise<Pick<RunResult, 'code' | 'timedOut'>> {
  const child = spawn(program, args, { stdio: 'ignore' })
  using _ = addAbortListener(deadline, () => spawnSync('kill', withDescendants(String(child.pid))))
  await once(child, 'exit')
  return { code: child.exitCode ?? 1, timedOut: deadline.aborted }
}

function withDescendants(pid: string): string[] {
  const children = spawnSync('pgrep', ['-P', pid], { encoding: 'utf8' }).stdout.match(/\d+/g)
  return [pid, ...(children ?? []).flatMap(withDescendants)]
}

export const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`

function scriptOf(
  { text }: Command,
  { replace = {}, answers, outputTrigger, interruptsAfterOutput }: Step,
): string {
  const line = Object.entries(replace).reduce(
    (all, [name, value]) => all.replace(name, () => value),
    text,
  )
  if (answers !== undefined) {
    const typing = Object.entries(answers).map(
      ([prompt, answer]) => `eventually grep -qF ${quoted(prompt)} $screen; echo "${answer}"`,
    )
    // `script` can hang after EOF on stdin. Opening the FIFO read-write ensures that it never sees EOF.
    return `screen=$(mktemp); mkfifo $screen.keys; (${typing.join('; ') || 'true'}) >$screen.keys &
      SHELL=/bin/bash script -qec ${quoted(line)} /dev/null <>$screen.keys | tee $screen; rm $screen*`
  }
  if (outputTrigger === undefined && !interruptsAfterOutput) return line
  // With job control, the command has a process group of its own, as at a terminal.
  return `followed=$(mktemp); set -m; (${line}\n) >$followed & set +m
    while [ ! -s $followed ] && kill -0 $!; do (${outputTrigger ?? 'true'}) >/dev/null; sleep 0.1; done
    kill -INT -- -$! || true; wait $! || [ $? = 130 ]; cat $followed; [ -s $followed ]`
}

/** The titles of a table's columns. */
const headersOf = (lines: readonly string[]): string[] =>
  lines.filter((line) => /^[A-Z]+  [A-Z0-9 ]+$/.test(line)).map((line) => line.replace(/ +/g, ' '))

/** Describes how the result differs from what the page and the step expect. Undefined if it matches. */
function mismatchOf(command: Command, step: Step, result: Result): string | undefined {
  const { exitCode = command.exitCode, prints } = step
  if (result.timedOut) return 'it did not end'
  if (result.code !== exitCode) return `it exited with ${result.code}`
  if (prints?.test(result.output) === false) return `it did not print ${prints}`
  const printed = headersOf(result.output.split('\n'))
  const missing = headersOf(command.output).find((header) => !printed.includes(header))
  return missing && `it printed no table with the columns ${missing}`
}

/** Makes an assertion for each command. Rejects if a script of the story itself fails. */
export async function runStory(t: Test, stage: StoryEnvironment, story: Story): Promise<void> {
  const { page, on = 'n1', steps = {} } = story
  // The time limit of the whole test can pass before that of its command.
  const testEnd = new AbortController()
  t.teardown(() => testEnd.abort())
  async function mustRun(place: string, script: string | undefined): Promise<void> {
    if (script === undefined) return
    const { code, output } = await runScript(stage, page, place, script, testEnd.signal)
    if (code !== 0) throw new Error(`${page}: ${script}\nexited with ${code}:\n${output}`)
  }
  await mustRun(on, story.prepare)
  for (const command of commandsOf(story)) {
    const own = steps[keyOf(story, command) ?? '']
    const step = { ...own, replace: { ...story.replace, ...own?.replace } }
    const place = step.on ?? (/^(npm|dist\/jangada(-rack)?) /.test(command.text) ? 'computer' : on)
    await mustRun(place, step.before)
    const [shown = ''] = command.text.split(/ +# |\n/)
    let failure: string | undefined
    const attempt = async (): Promise<true | undefined> => {
      const result = await runScript(stage, page, place, scriptOf(command, step), testEnd.signal)
      stage.onCommand?.(place, shown, result.output)
      if (step.saves) writeFileSync(path.join(directoryOf(page), step.saves), result.output)
      const mismatch = mismatchOf(command, step, result)
      failure = mismatch && `${mismatch}:\n${result.output.slice(-3000)}`
      return failure === undefined || undefined
    }
    const wait = { what: command.text, timeoutMs: stage.timeoutMs, pollMs: 200 }
    if ((await attempt()) === undefined && step.retriesUntilSuccess) {
      await orUndefined(until(systemClock(), wait, attempt))
    }
    t.ok(failure === undefined, `${command.location}: ${shown}`, {
      failure,
    })
    if (failure === undefined) await mustRun(place, step.after)
    // Stop after a failure: the page's later commands would wait in vain for this one's results.
    else if (story.commands === undefined) return
  }
  await mustRun(on, story.cleanUp)
}

export const keyOf = ({ steps = {} }: Story, { text }: Command): string | undefined =>
  Object.keys(steps)
    .filter((key) => text.startsWith(key))
    .toSorted((a, b) => b.length - a.length)[0]
