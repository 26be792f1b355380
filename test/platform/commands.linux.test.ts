import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import t from 'tap'
import { hasProgram, runCommand } from '../../src/platform/commands.ts'
import { timeLimit } from '../../src/platform/time-limits.ts'

const timeoutMs = 20_000
const failed = (message: RegExp) => ({ code: 'JGD_COMMAND_FAILED', message })

t.test('a program gets arguments, input and environment, and returns its output', async (t) => {
  const script = 'printf "%s|%s|" "$1" "$WORD"; cat'
  const args = ['-c', script, 'sh', 'two words; and more']
  const output = await runCommand('sh', args, { timeoutMs, env: { WORD: 'w' }, input: 'in' })
  t.equal(output, 'two words; and more|w|in')
  t.equal(await hasProgram('sh'), true)
  t.equal(await hasProgram('no-such-program'), false)
})

t.test('a failure shows the last output of the program', async (t) => {
  const script = 'seq 1 100; echo no space left >&2; exit 3'
  const run = runCommand('sh', ['-c', script], { timeoutMs })
  await t.rejects(run, failed(/^sh ended with 3:\nno space left$/))
  await t.rejects(runCommand('no-such-program', [], { timeoutMs }), failed(/could not run/))
  await t.rejects(runCommand('sleep', ['60'], { timeoutMs: 20 }), failed(/timed out/))
})

t.test('a process without free file descriptors gets an error, and survives', async (t) => {
  const module = new URL('../../src/platform/commands.ts', import.meta.url)
  const script = `import { openSync } from 'node:fs'
    import { runCommand } from '${module.href}'
    const { stdout } = process
    try { for (;;) openSync('/dev/null') } catch {}
    await runCommand('true', [], { timeoutMs: 1000 }).catch(({ code }) => stdout.write(code))`
  const args = ['--nofile=64', process.execPath, '--input-type=module', '--eval', script]
  t.equal(await runCommand('prlimit', args, { timeoutMs }), 'JGD_COMMAND_FAILED')
})

t.test('the event loop runs between the starts of two programs', async (t) => {
  let turn = 0
  let counter: NodeJS.Immediate
  const countTurns = (): void => {
    turn += 1
    counter = setImmediate(countTurns)
  }
  const turnsWithStart = new Set<number>()
  const onStart = (): void => void turnsWithStart.add(turn)
  countTurns()
  subscribe('child_process', onStart)
  t.teardown(() => {
    clearImmediate(counter)
    unsubscribe('child_process', onStart)
  })

  const programs = ['true', 'false', 'no-such-program', 'true', 'true']
  await Promise.allSettled(programs.map((program) => runCommand(program, [], { timeoutMs })))
  t.equal(turnsWithStart.size, programs.length)
})

t.test('all lines of standard output are passed on, although only its end is kept', async (t) => {
  let count = 0
  const options = { timeoutMs, stdoutCharactersMax: 7, onStdoutLine: () => (count += 1) }
  t.equal(await runCommand('seq', ['100000'], options), '100000\n')
  t.equal(count, 100_000)
})

t.test('lines of standard error are passed on', async (t) => {
  const lines: string[] = []
  const script = 'echo one >&2; echo two >&2'
  await runCommand('sh', ['-c', script], { timeoutMs, onStderrLine: (line) => lines.push(line) })
  t.same(lines, ['one', 'two'])
})

t.test(
  'a program that is stopped at the timeout has failed, even if it exits with 0',
  async (t) => {
    const script = 'trap "exit 0" TERM; while :; do sleep 0.02; done'
    const run = runCommand('sh', ['-c', script], { timeoutMs: 300 })
    await t.rejects(run, failed(/^sh timed out after 300 ms/))
  },
)

t.test('a program that ignores SIGTERM is killed', async (t) => {
  const script = 'trap "" TERM; exec sleep 600'
  const run = runCommand('sh', ['-c', script], { timeoutMs: 300, killAfterMs: 20 })
  await t.rejects(run, failed(/^sh timed out after 300 ms/))
})

t.test('the timeout applies even when a child of the program keeps the output open', async (t) => {
  const script = '(while echo waiting; do sleep 0.02; done) & wait'
  const run = runCommand('sh', ['-c', script], { timeoutMs: 300, killAfterMs: 20 })
  await t.rejects(run, failed(/^sh timed out after 300 ms/))
})

t.test('with `stallMs`, a program fails only when it makes no progress', async (t) => {
  const stallMs = 300
  // `timeout` waits idly, so only its descendants show progress. Both loops outlast the limit.
  const seconds = String((3 * timeLimit(stallMs)) / 1000)
  const work = (loop: string) =>
    runCommand('sh', ['-c', `timeout ${seconds} sh -c '${loop}'; true`], { stallMs })
  await Promise.all([
    t.resolves(work('while :; do :; done'), 'it computes silently'),
    t.resolves(work('while :; do echo; sleep 0.02; done'), 'it prints'),
    t.rejects(runCommand('sleep', ['600'], { stallMs }), failed(/^sleep made no progress for/)),
  ])
})

t.test('with `stallMs`, `timeoutMs` still limits the total time', async (t) => {
  const run = runCommand('sleep', ['5'], { stallMs: 60_000, timeoutMs: 100 })
  await t.rejects(run, failed(/^sleep timed out after 100 ms/))
})
