import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import { jobAttempts, jobs, leavingUnits } from '../../../../src/core/records/keyspace.ts'
import { openFile } from '../../../../src/platform/files/file-tree.ts'
import { openHttpClient } from '../../../../src/platform/http/client.ts'
import type { CliEnvironment } from '../../../../src/tools/cli/environment.ts'
import { ids, machine, unitFile } from '../../../node/api/fixture.ts'
import {
  changeStatus,
  newTokenOptions,
  recordOf,
  storeResults,
} from '../../../node/api/jobs/fixture.ts'
import { pipedTerminal } from '../fixture.ts'
import { startProgram } from '../program.ts'
import { makeJobsCluster, rowsOf } from './fixture.ts'

/** Makes any opened file return `content` in one chunk. Standard input, in contrast, arrives byte by byte here. */
const asFile = (content: string | Uint8Array): Partial<CliEnvironment> => ({
  openFile: async () => ({
    bytes: 0,
    chunks: (async function* () {
      yield typeof content === 'string' ? utf8(content) : content
    })(),
  }),
})

/** Each time the command sleeps, the next of `steps` runs and the clock advances by three seconds. */
function stepsOnSleep(...steps: readonly (() => unknown)[]): Partial<CliEnvironment> {
  let pauses = 0
  return {
    sleep: async () => {
      await steps[pauses++]?.()
    },
    monotonicMs: () => 3000 * pauses,
  }
}

t.test('the options become the settings of the job', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  const options = '--range 1..50 --batch 5 --parallel 2 --rate 30/min --attempts 3'
  const limits = '--allow-failures 5% --timeout 10min --deadline 1h --retention 2d'
  t.match(await jangada(`job start load ${options} ${limits} --detach`), {
    code: 0,
    out: 'load is running: 0 running, 0 of 50 done, 0 failed\n',
  })
  t.match((await recordOf(node, 'load'))?.spec, {
    batch: 5,
    parallel: 2,
    ratePerSecond: 0.5,
    attempts: 3,
    failuresAllowed: 2,
    timeoutMs: 600_000,
    deadlineMs: 3_600_000,
    retentionMs: 172_800_000,
  })
  t.match((await jangada('job ls')).out, /^load +running +0 +0\/50 +0 /m)
  t.match((await jangada(['__complete', 'jangada job show l'])).out, /^load$/m)
  for (const wrong of [
    '--range 5',
    '--rate 0/s',
    '--allow-failures 101%',
    '--range 1..2 --table x',
  ]) {
    t.equal((await jangada(`job start load --name other ${wrong}`)).code, 2, wrong)
  }
  t.match((await jangada('job start absent')).err, 'absent is neither a file nor a unit')
})

t.test('a percentage in --allow-failures becomes a row count without rounding error', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load --range 1..3000 --allow-failures 2.3% --detach')
  t.equal((await recordOf(node, 'load'))?.spec.failuresAllowed, 69)
})

t.test('a usage error points to the --help of its command', async (t) => {
  const { jangada } = await makeJobsCluster(t)
  t.match(
    (await jangada('job start load --table nope.csv', { openFile })).err,
    'cannot read nope.csv: no such file (JGD_USAGE)\nnext: jangada job start --help\n',
  )
  t.match(
    (await jangada('service autoscale set mem --max 2')).err,
    'next: jangada service autoscale set --help\n',
  )
})

t.test('"logs" suggests "job results" for a job that has no instances', async (t) => {
  const { jangada } = await makeJobsCluster(t)
  t.notMatch((await jangada('logs load@*')).err, 'job results')
  await jangada('job start load -d')
  t.match((await jangada('logs load@*')).err, 'jangada job results load --logs')
})

t.test('"stop" waits until the containers have exited', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load -d')
  const needs = { memoryBytes: 0, nanoCpus: 0, ports: [] }
  const leaving = (unit: string, on: string) =>
    leavingUnits.put({ v: 1, unit, machine: on, needs, sinceMs: 1 }, on, unit)
  const exit = (unit: string) => () =>
    node.store.put({ kind: 'delete', key: leavingUnits.key(ids.n1, unit) })
  node.store.put(
    machine(ids.n1, 'n1'),
    machine(ids.n2, 'n2', { status: 'lost' }),
    ...['load@1.service', 'load@2.service', 'web@1.service'].map((unit) => leaving(unit, ids.n1)),
    leaving('load@3.service', ids.n2),
  )
  t.match(await jangada('job stop load --no-block'), { code: 0, out: 'stopping' })
  await changeStatus(node, 'load', { isBlocked: true, message: 'the disk is full' })
  t.match(await jangada('job stop load --timeout 5', stepsOnSleep()), {
    code: 1,
    err: /the disk is full[^]*the time is up while waiting for the job load/,
  })

  const end = () => changeStatus(node, 'load', { state: 'stopped' })
  const steps = stepsOnSleep(end, exit('load@1.service'), exit('load@2.service'))
  const { code, out, err } = await jangada('job stop load', { ...steps, isErrorTty: true })
  t.match({ code, out }, { code: 0, out: 'load stopped' })
  t.match(err, /\rload: waiting for 2 containers to exit *\rload: waiting for 1 container to exit/)
  t.match(err, 'warning: containers of the job may still run on lost machines: n2\n')
})

t.test('a job can use a stored template as its unit file, and warnings are shown', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await node.ask('PUT', '/v1/units/frame@.service', { file: unitFile('busybox', 'Restart=always') })
  t.match(await jangada('job start frame -d'), {
    code: 0,
    err: 'warning: frame@.service:5: Restart= has no effect',
  })
  t.match(await jangada('job start frame@ -d'), { code: 1, err: 'the job frame exists already' })
  t.equal((await jangada('job rm frame')).code, 0)
  const finishRemoval = () => node.store.put({ kind: 'delete', key: jobs.key('frame') })
  t.equal((await jangada('job start frame@.service -d', stepsOnSleep(finishRemoval))).code, 0)
})

t.test('tables are read as CSV or as JSON lines', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  const start = async (name: string, text: string) => {
    const terminal = pipedTerminal(text)
    t.equal((await jangada(`job start load -d --name ${name} --table -`, { terminal })).code, 0)
    return rowsOf(node, name)
  }
  t.strictSame(await start('csv', '\ufeffNAME,SAYS\r\n"Ann, B.","a ""b""\nc"\r\n\nZoë,'), [
    { NAME: 'Ann, B.', SAYS: 'a "b"\nc' },
    { NAME: 'Zoë', SAYS: '' },
  ])
  t.strictSame(await start('json', '\ufeff{"ID":12345678901234567890}\r\n\n{"TAGS":[1.0,"a"]}'), [
    { ID: '12345678901234567890', TAGS: '' },
    { ID: '', TAGS: '[1.0,"a"]' },
  ])
})

t.test('a faulty table is refused with the line number, and starts nothing', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  for (const [content, message] of [
    ['', 'people:1: the table is empty'],
    ['A\n', 'the table has no rows'],
    ['A;B\n1;2\n', 'people:1: separate the columns with commas'],
    ['first name\nAnn\n', 'people:1: the column "first name" cannot be a variable'],
    [`A,B\n${`1,${'2'.repeat(999)}\n`.repeat(200)}3\n`, 'people:202: the row has 1 values'],
    ['A\n1\n"2\n', 'people:3: the CSV is not valid: Quote Not Closed'],
    [Uint8Array.of(65, 10, 0xe9, 10), 'people:2: the line is not UTF-8'],
    ['[{"A":1}]', 'people:1: write one JSON object in each line'],
    ['{"A":1}\n{"A":\n', 'people:2: the line is not valid JSON'],
    [
      `${'{"A":1}\n'.repeat(1000)}{"B":1}`,
      'people:1001: the key "B" is not in the first 1000 rows',
    ],
  ] as const) {
    t.match((await jangada('job start load --table people', asFile(content))).err, message)
  }
  t.equal(await recordOf(node, 'load'), undefined)
})

t.test('the wait survives a restart of the node, and reports the rows that failed', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  let isDown = false
  const openNode: CliEnvironment['openNode'] = (target) => ({
    request: (request) =>
      isDown
        ? Promise.reject(new JangadaError('JGD_UNREACHABLE', 'refused'))
        : openHttpClient(target).request(request),
  })
  const failure = { status: 'failed', message: 'exit code 3', values: { N: '2' } } as const
  const steps = stepsOnSleep(
    () => changeStatus(node, 'load', { running: 1, done: 1 }),
    () => (isDown = true),
    () => (isDown = false),
    () => changeStatus(node, 'load', { isBlocked: true, message: 'the disk is full' }),
    async () => {
      await storeResults(node, 'load', [{ row: 2, ...failure, output: 'oh\t\u001b[2J\n' }])
      const ending = { state: 'failed', message: '1 row has failed', failed: 1 } as const
      await changeStatus(node, 'load', ending)
    },
  )
  const changes = { ...steps, openNode, isErrorTty: true }
  const { code, out, err } = await jangada('job start load --range 1..2', changes)
  t.equal(code, 1)
  t.match(
    err,
    '\rload: 1 running, 1 of 2 done, 0 failed\rload: the node does not answer; 1 running',
  )
  t.match(err, '\rload starts no more rows: the disk is full\n')
  const reason = 'row 2 (N=2) failed on n1: exit code 3\n  | oh  \\u001b[2J\n'
  t.match(err, reason)
  t.match(out, 'load failed, because 1 row has failed: 1 of 2 done, 1 failed')
  t.match(
    (await jangada('job show load')).out,
    `${reason}\nnext: jangada job results load --failed`,
  )
  t.equal(JSON.parse((await jangada('job show load --json')).out).failures[0].row, 2)
})

t.test('status shows the machines that a job excludes, with the error', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load --range 1..10 -d')
  const probed = {
    machine: ids.n1,
    machineName: 'n1',
    failure: 'no runtime\u001b[2J',
    failedGeneration: 1,
    count: 1,
  }
  const excluded = { ...probed, machine: ids.n2, machineName: 'n2', untilMs: 1 }
  await changeStatus(node, 'load', { exclusions: [probed, excluded] })
  const { out } = await jangada('job show load')
  t.match(out, /n2 is excluded for 1s, because rows fail there: no runtime\\u001b/)
  t.notMatch(out, 'n1 is excluded')
  const monitor = await newTokenOptions(node, { scope: 'monitor' })
  t.notMatch(JSON.stringify(await node.ask('GET', '/v1/jobs/load', undefined, monitor)), 'runtime')
  await changeStatus(node, 'load', { state: 'stopped' })
  t.notMatch((await jangada('job show load')).out, 'is excluded')
})

t.test('a job that has ended early shows the failed attempts of its rows', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load --range 1..10 --attempts 3 -d')
  for (const row of [10, 2]) {
    const attempts = [1, 2].map((attempt) => ({
      row,
      attempt,
      exitCode: 3,
      message: 'exit code 3',
      output: `try ${attempt}\u001b[2J\n`,
      machine: ids.n1,
      machineName: 'n1',
      finishedMs: 1,
    }))
    node.store.put(jobAttempts.put({ v: 1, row, attempts }, 'load', String(row)))
  }
  await changeStatus(node, 'load', { state: 'stopped', retries: 4 })
  const reason =
    'attempt 2 of row 2 failed on n1: exit code 3\n  | try 2\\u001b[2J\nattempt 2 of row 10'
  t.match((await jangada('job show load')).out, reason)
  t.match((await jangada('job wait load')).err, reason)
  t.equal(JSON.parse((await jangada('job show load --json')).out).failedAttempts.length, 4)
  for (const token of [
    { scope: 'monitor' },
    { scope: 'read', units: ['web*'] as string[] },
  ] as const) {
    const options = await newTokenOptions(node, token)
    t.equal((await node.ask('GET', '/v1/jobs/load/attempts', undefined, options)).status, 403)
  }
})

t.test('the wait survives the 503 responses of a node that is stopping', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load -d')
  const stopping = new JangadaError('JGD_SHUTTING_DOWN', 'this node is stopping').toBody()
  // The second error comes from the web server, if a request arrives while the listener is closing.
  for (const error of [stopping, 'Service Unavailable']) {
    let isStopping = false
    async function* body(): AsyncGenerator<Uint8Array> {
      yield utf8(JSON.stringify({ error }))
    }
    const openNode: CliEnvironment['openNode'] = (target) => ({
      request: async (request) =>
        isStopping ? { status: 503, chunks: body() } : openHttpClient(target).request(request),
    })
    await changeStatus(node, 'load', { state: 'running' })
    const steps = stepsOnSleep(
      () => (isStopping = true),
      () => (isStopping = false),
      () => changeStatus(node, 'load', { state: 'succeeded' }),
    )
    t.equal((await jangada('job wait load', { ...steps, openNode })).code, 0)
  }
})

t.test('a wait without a quorum warns once, and ends after five minutes', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load -d')
  const { value } = await node.ask('GET', '/v1/jobs/load')
  async function* stale(): AsyncGenerator<Uint8Array> {
    yield utf8(JSON.stringify({ ...value, stale: { forMs: 1000 } }))
  }
  const openNode = () => ({ request: async () => ({ status: 200, chunks: stale() }) })
  const { code, out, err } = await jangada('job wait load --json', { ...stepsOnSleep(), openNode })
  t.not(code, 0)
  t.equal(err.match(/Still waiting for the job load/g)?.length, 1)
  t.match(out + err, 'has had no quorum for 5')
})

t.test(
  'the wait says why an instance is not placed, and Ctrl-C does not stop the job',
  async (t) => {
    const { jangada, node } = await makeJobsCluster(t)
    const interrupt = new AbortController()
    const file = unitFile('busybox', '[X-Fleet]\nMachineMetadata=disk=tape')
    const steps = stepsOnSleep(
      async () => {
        await node.ask('PUT', '/v1/units/load@1.service', { file, desired: 'launched' })
        await changeStatus(node, 'load', { waiting: 1 })
      },
      () => undefined,
      () => interrupt.abort(),
    )
    const { code, err } = await jangada('job start load', { ...steps, signal: interrupt.signal })
    t.equal(code, 130)
    t.match(err, /load@1.service has no machine: .*disk=tape[^]*jangada why load@1.service/)
    t.notMatch(err, '\r', 'without a terminal, progress is printed as whole lines')
    t.equal((await recordOf(node, 'load'))?.desired, 'running')
    const end = stepsOnSleep(() => changeStatus(node, 'load', { state: 'stopped' }))
    t.match(await jangada('job stop load', end), { code: 0, out: 'load stopped' })
    const succeed = stepsOnSleep(() => changeStatus(node, 'load', { state: 'succeeded', done: 1 }))
    const rerun = await jangada('job rerun load --json', succeed)
    t.match([rerun.code, rerun.err, JSON.parse(rerun.out).job], [0, /^$/, { round: 2, done: 1 }])
  },
)

t.test('the CSV has the parameters, the outcome, and a column per small text file', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load -d --table t', asFile('NAME,status\n"A,B",new\nC,old\n'))
  const file = (name: string, text: string) => ({ name, bytes: utf8(text) })
  await storeResults(node, 'load', [
    {
      row: 1,
      values: { NAME: 'A,B', status: 'new' },
      files: [file('ms', '-5\n'), file('big', 'x'.repeat(2000))],
    },
    {
      row: 2,
      values: { NAME: '@C', status: '-1.5' },
      files: [file('ms', '=1+1')],
      output: 'a\nb\n',
    },
  ])
  const outcome = 'done,0,n1,1970-01-01T00:00:01.000Z,1970-01-01T00:00:03.500Z,2.500,1,0,'
  t.equal(
    (await jangada('job results load --logs')).out,
    'row,NAME,table:status,status,exit_code,machine,started,finished,seconds,attempt,interruptions,message,file:ms,other_files,output\n' +
      `1,"A,B",new,${outcome},-5,big,\n2,'@C,-1.5,${outcome},'=1+1,,"a\nb"\n`,
  )
  await changeStatus(node, 'load', { state: 'stopped', total: 5 })
  t.equal(
    (await jangada('job results load')).err,
    '3 of 5 rows have no result\n1 file is not in the CSV: use --output\n',
  )
  const [, second = ''] = (await jangada('job results load --format json')).out.split('\n')
  t.match(JSON.parse(second), { row: 2, machineName: 'n1', files: { ms: { text: '=1+1' } } })
})

t.test('--output never writes outside its directory, and replaces nothing', async (t) => {
  const { jangada, node, socket } = await makeJobsCluster(t)
  await jangada('job start load -d')
  const names = ['a/b', 'a/b/c', '../../escaped', '/absolute', 'bell\u0007', 'last']
  const files = names.map((name) => ({ name, bytes: Uint8Array.of(255) }))
  await storeResults(node, 'load', [{ row: 1, files }])
  const directory = path.join(path.dirname(socket), 'out')
  const { code, err } = await jangada(`job results load --output ${directory}`)
  t.same([code, err.match(/cannot save the file/g)?.length], [1, 4])
  const saved = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  t.same(saved.toSorted(), ['1', '1/a', '1/a/b', '1/last'])
  t.same([...readFileSync(`${directory}/1/a/b`)], [255])
  t.notOk(existsSync(path.join(directory, '../escaped')))
  t.match(
    (await jangada(`job results load --output ${directory}`)).err,
    'exists, and is not replaced',
  )
})

t.test('results that are cut off are an error', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  await jangada('job start load -d')
  await storeResults(node, 'load', [{ row: 1 }])
  const { text } = await node.ask('GET', '/v1/jobs/load/results')
  for (const length of [0, 20, text.indexOf('\n') + 1]) {
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield utf8(text.slice(0, length))
    }
    const openNode: CliEnvironment['openNode'] = (target) => ({
      request: async (request) =>
        request.path.endsWith('/results')
          ? { status: 200, chunks: chunks() }
          : openHttpClient(target).request(request),
    })
    t.match(await jangada('job results load', { openNode }), { code: 1, err: 'incomplete' })
  }
})

t.test('"wait" still reports a failed job when nobody reads its output', async (t) => {
  const { jangada, node, socket } = await makeJobsCluster(t)
  await jangada('job start load -d')
  const line = `job wait load --endpoint unix://${socket}`
  for (const [state, code] of [
    ['failed', 1],
    ['succeeded', 0],
  ] as const) {
    await changeStatus(node, 'load', { state: 'running' })
    const { child, ended } = startProgram(t, path.dirname(socket), line)
    child.stdout.destroy()
    // As with `2>&1 | head -1`, the reader closes the pipe after the first line of progress.
    await once(child.stderr, 'data')
    child.stderr.destroy()
    await changeStatus(node, 'load', { state })
    t.match(await ended, { code }, state)
  }
})

t.test('--output saves the files of all rows when nobody reads the table', async (t) => {
  const { jangada, node, socket } = await makeJobsCluster(t)
  await jangada('job start load -d --range 1..20')
  // The first write fails long before the last row.
  const files = [{ name: 'text', bytes: utf8('x'.repeat(20_000)) }]
  const results = Array.from({ length: 20 }, (_, at) => ({ row: at + 1, files }))
  await storeResults(node, 'load', results)
  const directory = path.dirname(socket)
  const line = `job results load --format json --output out --endpoint unix://${socket}`
  const { child, ended } = startProgram(t, directory, line)
  child.stdout.destroy()
  t.match(await ended, { code: 0 })
  t.equal(readdirSync(`${directory}/out`).length, 20)
})
