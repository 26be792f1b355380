/** `jangada run`. The tests simulate the leader and the agent. */
import t, { type Test } from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { jobs, placements, units } from '../../../../src/core/records/keyspace.ts'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import { formatUnexpanded } from '../../../../src/core/units/syntax/words.ts'
import type { ApiContext } from '../../../../src/node/api/context.ts'
import { firstAttempt, unitOf } from '../../../../src/node/workloads/jobs/instance-units.ts'
import type { CliEnvironment } from '../../../../src/tools/cli/environment.ts'
import { ids, machine, placement, putUnitState } from '../../../node/api/fixture.ts'
import { changeStatus, recordOf, storeResults } from '../../../node/api/jobs/fixture.ts'
import { runs } from '../../../support/unit-state.ts'
import { pipedTerminal } from '../fixture.ts'
import { makeJobsCluster } from './fixture.ts'
import type { FailureKind } from '../../../../src/core/jobs/results.ts'

const unit = 'once@1.service'
type Exec = ApiContext['unitExec']

/**
 * Each of `starts` simulates one start of the container. Before the first start, the job's unit waits on n1 for the
 * client to attach.
 */
async function withInstance(t: Test, ...starts: readonly Exec[]) {
  let count = 0
  let nowMs = 0
  const { node, jangada } = await makeJobsCluster(t, {
    unitExec: (...args) => starts[count++]!(...args),
  })
  const create = async (attempt: number): Promise<string> => {
    const job = (await recordOf(node, 'once'))!
    const instance = { ...firstAttempt(job, '1.1', [{ row: 1, values: {} }]), attempt }
    const record = unitOf(job, unit, instance, { desired: 'launched', submittedMs: 0 })
    node.store.put(units.put(record, unit))
    return record.hash
  }
  const waitOn = async (id: typeof ids.n1, attempt = 1): Promise<void> => {
    const hash = await create(attempt)
    node.store.put({ kind: 'delete', key: placements.key(ids.n1, unit) })
    node.store.put(placement(unit, id, { hash }))
    const waiting = { run: runs.waitingForClient, sinceMs: attempt } as const
    node.store.put(putUnitState(node, unit, id, { ...waiting, hash }))
  }
  const end = async (
    exitCode: number | null,
    message = exitCode ? `exit code ${exitCode}` : '',
    failureKind: FailureKind = 'exit-code',
  ) => {
    await storeResults(node, 'once', [{ row: 1, exitCode, message, failureKind }])
    await changeStatus(node, 'once', { state: message ? 'failed' : 'succeeded' })
  }
  const run = (options: string, changes: Partial<CliEnvironment> = {}, isPlaced = true) =>
    jangada(`run --name once ${options}`, {
      monotonicMs: () => nowMs,
      sleep: async (ms) => {
        if (nowMs === 0) await (isPlaced ? waitOn(ids.n1) : create(1))
        nowMs += ms
      },
      ...changes,
    })
  const desired = async () => (await recordOf(node, 'once'))?.desired
  return { node, run, waitOn, end, desired }
}

/** A container run that prints `text`, calls `after`, and exits with `code`. Without a code, its connection breaks. */
const printing = (text: string, after: () => unknown, code?: number): Exec =>
  async function* () {
    yield { kind: 'stdout', bytes: utf8(text) }
    await after()
    if (code !== undefined) yield { kind: 'exit', code }
  }

t.test("Docker's flags and the command reach the container unchanged", async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  const flags = '-dip80:80 --name once -e A=50% -e SET -e UNSET --timeout 1min --memory=64m --init'
  const command = ['sh', '-c', 'echo "$HOME" \\\n%i', ';', '--json', '']
  const { code } = await jangada(
    ['run', ...flags.split(' '), '--machine-label', 'disk=ssd', 'busybox', ...command],
    { readVariable: (name) => (name === 'SET' ? 'a b' : undefined) },
  )
  t.equal(code, 0)
  const { spec } = (await recordOf(node, 'once'))!
  const parsed = parseContainerUnit(unit, spec.file)
  t.same(
    parsed.ok && parsed.spec.container.words.map(formatUnexpanded),
    [
      '--interactive',
      '--publish=80:80',
      '--env=A=50%',
      '--env=SET=a b',
      '--memory=64m',
      ['--init', 'busybox'],
      ...command,
    ].flat(),
  )
  t.match(parsed, { spec: { waitsForAttach: false, placement: { metadata: { disk: ['ssd'] } } } })
  t.equal(spec.timeoutMs, 60_000)
  for (const line of ['run', 'run --nosuch busybox', 'run -t busybox', 'run -d --rm busybox']) {
    t.equal((await jangada(line)).code, 2, line)
  }
})

t.test('a flag may contain shell syntax, which stays text', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  const variables = ['A=$(id) ${HOME}', 'B=`id`', 'C=` --privileged "']
  const flags = variables.flatMap((each) => ['-e', each])
  t.has(await jangada(['run', '-d', '--name', 'once', ...flags, 'busybox']), { code: 0 })
  const parsed = parseContainerUnit(unit, (await recordOf(node, 'once'))!.spec.file)
  t.same(parsed.ok && parsed.spec.container.words, [
    ...variables.map((each) => [{ kind: 'text', text: `--env=${each}` }]),
    [{ kind: 'text', text: 'busybox' }],
  ])
})

t.test('status does not complain about shell syntax in the flags of an instance', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada(['run', '-d', '--name', 'once', '-e', 'A=$(id)', 'busybox'])
  const job = (await recordOf(node, 'once'))!
  const instance = firstAttempt(job, '1.1', [{ row: 1, values: {} }])
  const record = unitOf(job, unit, instance, { desired: 'launched', submittedMs: 0 })
  node.store.put(units.put(record, unit))
  const { out } = await jangada(['status', unit])
  t.match(out, 'Runs as: container')
  t.notMatch(out, 'not accepted')
})

t.test('an unknown option is named, even if a value follows it', async (t) => {
  const { jangada } = await makeJobsCluster(t)
  t.match(await jangada('run --memroy 64m busybox -- true'), {
    code: 2,
    err: 'unknown option: --memroy (JGD_USAGE)\nnext: jangada run --help',
  })
  t.match((await jangada('run --memory')).err, 'the option --memory needs a value')
  t.equal((await jangada('run --json --timeout=1s --no-rm -d busybox')).code, 0)
})

t.test('a container that cannot start is reported with its reason', async (t) => {
  const message = 'cannot start the container: no such command'
  const { run, end } = await withInstance(
    t,
    printing('', () => end(null, message, 'start')),
  )
  t.match(await run('busybox'), { code: 1, err: `jangada: ${message} (JGD_COMMAND_FAILED)` })
})

t.test('the output and the exit code are those of the last attempt', async (t) => {
  const { run, waitOn, end, desired } = await withInstance(
    t,
    printing('a', () => waitOn(ids.n1, 2), 1),
    printing('b', () => end(3), 3),
  )
  t.same(await run('--attempts 2 --rm busybox'), {
    code: 3,
    out: 'ab',
    err: 'attempt 2 of 2, on n1\n',
  })
  t.equal(await desired(), 'removed')
})

t.test('a command that exits with 0 at its time limit has failed', async (t) => {
  const late = 'the container has not finished within 1 s'
  const { run, end } = await withInstance(
    t,
    printing('', () => end(0, late, 'other'), 0),
  )
  t.match(await run('--timeout 1s busybox'), { code: 1, err: late })
})

t.test('a command whose machine is lost does not run a second time', async (t) => {
  const { run, waitOn, desired } = await withInstance(
    t,
    printing('half', () => waitOn(ids.n2)),
  )
  t.match(await run('busybox'), { code: 1, out: 'half', err: 'n1 broke, and the command may have' })
  t.equal(await desired(), 'stopped')
})

t.test('a second attempt starts while the lost machine still has its placement', async (t) => {
  const loseMachine = async (): Promise<void> => {
    node.store.put(machine(ids.n1, 'n1', { status: 'lost' }))
    const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value as { hash: string }
    node.store.put(placement(unit, ids.n2, { hash }))
    node.store.put(putUnitState(node, unit, ids.n2, { run: runs.waitingForClient, hash }))
  }
  const { node, run, end } = await withInstance(
    t,
    printing('a', loseMachine),
    printing('b', () => end(0), 0),
  )
  t.match(await run('--attempts 2 busybox'), { code: 0, out: 'ab', err: 'attempt 2 of 2, on n2' })
})

t.test('a command that has succeeded does not run again if its result is lost', async (t) => {
  const { run, waitOn } = await withInstance(
    t,
    printing('all', () => waitOn(ids.n2), 0),
  )
  t.same(await run('--attempts 2 busybox'), { code: 0, out: 'all', err: '' })
})

t.test('a command that has consumed its standard input is not retried', async (t) => {
  const { run, waitOn } = await withInstance(t, async function* (_target, _command, input) {
    yield { kind: 'stdout', bytes: utf8('>') }
    for await (const item of input) if (item.kind === 'end') break
    await waitOn(ids.n1, 2)
    yield { kind: 'exit', code: 4 }
  })
  t.match(await run('--attempts 2 busybox', { terminal: pipedTerminal('rows') }), {
    code: 4,
    err: 'its input cannot be read again',
  })
})

t.test('a command whose output was cut off fails, although it has finished', async (t) => {
  const { run, end, desired } = await withInstance(
    t,
    printing('half', () => end(0)),
  )
  t.match(await run('busybox'), { code: 1, err: 'ended with 0, but its input and output were cut' })
  t.equal(await desired(), 'running')
})

t.test('Ctrl-C stops the job', async (t) => {
  const interrupt = new AbortController()
  const { run, desired } = await withInstance(
    t,
    printing('a', () => interrupt.abort()),
  )
  t.equal((await run('busybox', { signal: interrupt.signal })).code, 130)
  t.equal(await desired(), 'stopped')
})

for (const options of ['busybox', '--rm busybox']) {
  t.test(`"run ${options}" leaves a new job of the same name alone`, async (t) => {
    const replaceJob = async (): Promise<void> => {
      const job = (await recordOf(node, 'once'))!
      node.store.put(jobs.put({ ...job, createdMs: job.createdMs + 1 }, 'once'))
    }
    const { node, run, desired } = await withInstance(t, printing('a', replaceJob, 143))
    t.match(await run(options), { code: 1, err: 'another job has its name' })
    t.equal(await desired(), 'running')
  })
}

t.test('"run" fails instead of waiting if no machine can run the container', async (t) => {
  const { run, desired } = await withInstance(t)
  t.match(await run('--machine-label disk=tape busybox', {}, false), {
    code: 3,
    err: /once@1.service has no machine: .*disk=tape/,
  })
  t.equal(await desired(), 'stopped')
})
