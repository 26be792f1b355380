/** The output format of `jangada logs`. `test/node/logs/logs.sim.test.ts` tests which lines the command gets. */
import t, { type Test } from 'tap'
import { ids, machine, placement, unitFile } from '../../node/api/fixture.ts'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { makeTestCluster, type TestCluster } from './fixture.ts'

const escape = '\u001b'

async function startUnits(t: Test): Promise<TestCluster> {
  const past = (unit: string) =>
    unit === 'web.service'
      ? [...linesOf(['GET /'], 1000), ...linesOf([`${escape}[31mfailed`], 3000)]
      : linesOf(['ready'], 2000)
  const cluster = await makeTestCluster(t, { logs: fixedLogs({ past }) })
  for (const [name, id] of [
    ['web.service', ids.n1],
    ['postgres.service', ids.n2],
  ] as const) {
    await cluster.node.ask('PUT', `/v1/units/${name}`, { file: unitFile(), desired: 'launched' })
    cluster.node.store.put(placement(name, id))
  }
  return cluster
}

t.test('the lines of several units are merged, and each line has a prefix', async (t) => {
  const { jangada } = await startUnits(t)
  const lines = ['web n1      | GET /', 'postgres n2 | ready', `web n1      | ${escape}[31mfailed`]
  t.same(await jangada('logs web postgres'), { code: 0, out: `${lines.join('\n')}\n`, err: '' })
  t.equal((await jangada('journal postgres')).out, 'ready\n', 'a single unit has no prefix')
  t.equal((await jangada('logs post* -t')).out, 'postgres n2 | 1970-01-01T00:00:00.002Z ready\n')
})

t.test('a unit that is placed twice during a move is printed like any single unit', async (t) => {
  const past = (_unit: string, id: string) =>
    id === ids.n1 ? linesOf(['one', 'two', 'three']) : linesOf(['new'], 1000)
  const { node, jangada } = await makeTestCluster(t, { logs: fixedLogs({ past }) })
  await node.ask('PUT', '/v1/units/web.service', { file: unitFile(), desired: 'launched' })
  node.store.put(placement('web.service', ids.n1))
  node.store.put(placement('web.service', ids.n2))
  t.same(await jangada('logs web -n 3'), { code: 0, out: 'two\nthree\nnew\n', err: '' })

  const file = `${unitFile()}\n[X-Fleet]\nGlobal=true\n`
  await node.ask('PUT', '/v1/units/agent.service', { file, desired: 'launched' })
  node.store.put(placement('agent.service', ids.n1), placement('agent.service', ids.n2))
  t.equal((await jangada('logs agent -n 1')).out, 'agent n1 | three\nagent n2 | new\n')
})

t.test('a template name selects the logs of its instances', async (t) => {
  const { node, jangada } = await startUnits(t)
  await node.ask('PUT', '/v1/units/tick@.service', { file: unitFile() })
  await node.ask('PUT', '/v1/units/tick@1.service', { desired: 'launched' })
  node.store.put(placement('tick@1.service', ids.n1))
  t.equal((await jangada('logs tick@')).out, 'tick-1 n1 | ready\n')
  t.match(await jangada('logs tick@ --since 1h --until 2h'), { code: 2, err: /later than --until/ })
})

t.test('only a terminal without NO_COLOR gets colours', async (t) => {
  const { jangada } = await startUnits(t)
  const { out } = await jangada('logs web postgres', { isOutputTty: true })
  const [first, second, third] = out.split('\n')
  t.equal(first, `${escape}[36mweb n1      |${escape}[0m GET /`)
  t.equal(second, `${escape}[33mpostgres n2 |${escape}[0m ready`)
  t.ok(third?.endsWith(`${escape}[0m`), "a unit's colour ends with its line")
  const plain = await jangada('logs web postgres', {
    isOutputTty: true,
    colourVariables: { NO_COLOR: '1' },
  })
  t.notMatch(plain.out, escape)
})

t.test('a lost machine is reported on standard error, and the rest is printed', async (t) => {
  const { node, jangada } = await startUnits(t)
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  const message = 'n2 is lost: the output of postgres.service on n2 is missing'
  t.match(await jangada('logs *'), {
    code: 0,
    out: /^web n1 +\| GET/,
    err: `jangada: ${message}\n`,
  })
  const { out, err } = await jangada('logs * --json -n 1')
  t.equal(err, '')
  t.equal((await jangada('logs * --json --tail 1')).out, out, 'as in Docker and kubectl')
  t.match(
    out
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as unknown),
    [
      { kind: 'start' },
      { kind: 'notice', code: 'missing', unit: 'postgres.service', message },
      { kind: 'line', atMs: 3, unit: 'web.service', machineName: 'n1', stream: 'stdout' },
    ],
  )
})

t.test('mistakes are explained', async (t) => {
  const { jangada } = await startUnits(t)
  t.match(await jangada('logs none'), { code: 1, err: /unit none.service does not exist/ })
  t.match(await jangada('logs web --grep (a'), { code: 2, err: /missing closing \)/ })
  t.match(await jangada('logs web@{1..300}'), { code: 2, err: /use a pattern/ })
  for (const options of ['-n many', '-f --previous', '-f --until 1h', '--since soon']) {
    t.match(await jangada(`logs web ${options}`), { code: 2 }, options)
  }
})
