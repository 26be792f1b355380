/** How the scripts end when they cannot write. */
import { spawnSync } from 'node:child_process'
import t from 'tap'

const project = new URL('../../scripts/lib/project.mjs', import.meta.url).href

function runMain(body: string, pipe = '') {
  const script = `import { appendToLog, run, runMain, say } from ${JSON.stringify(project)}
    import { writeFileSync } from 'node:fs'
    await runMain(() => { ${body} })`
  const command = `set -o pipefail; "$0" --input-type=module --eval "$1" ${pipe}`
  return spawnSync('bash', ['-c', command, process.execPath, script], { encoding: 'utf8' })
}

t.test('a full disk is reported with the next step, and without a stack', async (t) => {
  t.match(runMain("writeFileSync('/dev/full', 'a')"), {
    status: 1,
    stderr: /^ENOSPC.*\nFree .*\n$/,
  })
})

t.test('a log that cannot be written causes one warning', async (t) => {
  const result = runMain("for (const line of ['a', 'b']) appendToLog('/dev/full', line)")
  t.match(result, { status: 0, stderr: /^.* is incomplete: ENOSPC.*\n$/ })
})

t.test('a program that a signal has ended gives the exit code that a shell gives', async (t) => {
  t.match(runMain("return run('sh', ['-c', 'kill -USR2 $$'])"), { status: 140 })
})

t.test('a script stops when nobody reads its output', async (t) => {
  const { status, stderr } = runMain("setInterval(() => say('a'), 10)", '| head -n 1')
  t.equal(status, 143)
  t.notMatch(stderr, 'EPIPE')
})
