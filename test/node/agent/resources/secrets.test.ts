/** How an agent gives containers their secrets, with and without contact to the voters. */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import { unknownSecretError } from '../../../../src/core/trust/secret-access.ts'
import { AgentFixture } from '../fixture.ts'

const unit = 'db.service'
const run = (flags: string, program = 'sleep 100000'): string =>
  `ExecStart=/usr/bin/docker run --init ${flags} busybox:jangada ${program}`

/** An agent in a cluster that has these secrets. The test may change `secrets` later. */
function withSecrets(secrets: Map<string, string>): AgentFixture {
  const fixture = new AgentFixture()
  fixture.fetchSecret = async ({ name }) => {
    const value = secrets.get(name)
    if (value === undefined) throw unknownSecretError(name)
    return utf8(value)
  }
  fixture.agent.start()
  return fixture
}

const neverAnswers = (): Promise<never> => new Promise(() => undefined)

/** The secret files and the variables of the unit's container. */
function secretsAndVariables(
  fixture: AgentFixture,
  name = unit,
): Readonly<Record<string, string | undefined>> {
  const spec = fixture.engine.specOf(fixture.state(name)?.containerId ?? '')
  const files = (spec?.HostConfig?.Mounts ?? []).map(({ Source = '', Target }) => {
    return [Target, fixture.secretFiles.contentAt(Source)]
  })
  const variables = (spec?.Env ?? []).map((line) => line.split('='))
  return Object.fromEntries([...files, ...variables])
}

t.test('a container gets its secrets as files, and as variables only on request', async (t) => {
  const fixture = withSecrets(new Map([['password', 'hunter2']]))
  fixture.place(unit, [
    run('--secret password --secret password,type=env,target=PGPASSWORD -e PGPASSWORD=old'),
  ])
  await fixture.untilState(unit, 'active/running')
  t.match(secretsAndVariables(fixture), {
    '/run/secrets/password': 'hunter2',
    PGPASSWORD: 'hunter2',
  })
  const spec = fixture.engine.specOf(fixture.state(unit)?.containerId ?? '')
  t.same(
    spec?.Env?.filter((line) => line.startsWith('PGPASSWORD')),
    ['PGPASSWORD=hunter2'],
    'the variable occurs once',
  )
  t.match(spec?.HostConfig?.Mounts, [{ Type: 'bind', ReadOnly: true }])
})

t.test('a unit waits for a secret that does not exist, and says how to create it', async (t) => {
  const secrets = new Map<string, string>()
  const fixture = withSecrets(secrets)
  fixture.place(unit, [run('--secret password')])
  await fixture.until('it waits', () => /waits/.test(fixture.state(unit)?.message ?? ''))
  t.match(fixture.state(unit), {
    run: { state: 'waiting' },
    message:
      'waits for its secrets: the secret password does not exist. Next: jangada secret set password',
  })
  await fixture.time.runFor(300_000)
  t.match(
    fixture.state(unit),
    { run: { state: 'waiting' }, restarts: 0 },
    'waiting is not a failure',
  )
  secrets.set('password', 'hunter2')
  await fixture.untilState(unit, 'active/running')
  t.match(secretsAndVariables(fixture), { '/run/secrets/password': 'hunter2' })
})

t.test('a running container keeps its secret until the unit starts again', async (t) => {
  const secrets = new Map([['password', 'first']])
  const fixture = withSecrets(secrets)
  fixture.place(unit, [run('--secret password'), 'Restart=always'])
  await fixture.untilState(unit, 'active/running')
  const id = fixture.state(unit)?.containerId ?? ''
  secrets.set('password', 'second')
  await fixture.time.runFor(60_000)
  t.equal(fixture.state(unit)?.containerId, id)
  t.match(secretsAndVariables(fixture), { '/run/secrets/password': 'first' })
  fixture.engine.killContainer(id)
  await fixture.until('it runs again', () => {
    return fixture.stateText(unit) === 'active/running' && fixture.state(unit)?.containerId !== id
  })
  t.match(secretsAndVariables(fixture), { '/run/secrets/password': 'second' })
})

t.test('a partitioned machine restarts a container with the last known secret', async (t) => {
  const fixture = withSecrets(new Map([['password', 'hunter2']]))
  fixture.place(unit, [run('--secret password'), 'Restart=always'])
  await fixture.untilState(unit, 'active/running')
  // A restarted agent must be able to reuse the secret, although only the previous agent fetched it.
  await fixture.restartAgent()
  await fixture.untilState(unit, 'active/running')
  fixture.fetchSecret = neverAnswers
  const id = fixture.state(unit)?.containerId ?? ''
  fixture.engine.killContainer(id)
  await fixture.until('it runs again', () => {
    return fixture.stateText(unit) === 'active/running' && fixture.state(unit)?.containerId !== id
  })
  t.match(secretsAndVariables(fixture), { '/run/secrets/password': 'hunter2' })
  fixture.engine.killContainer(fixture.state(unit)?.containerId ?? '')
  await fixture.until('it runs a third time', () => fixture.engine.starts === 3)
  const events = await fixture.events()
  t.equal(events.filter(({ kind }) => kind === 'unit.secrets-unconfirmed').length, 1)
})

for (const moment of ['before the update', 'during the stop', 'after a crash']) {
  t.test(`an update gets the new value if the voters fall silent ${moment}`, async (t) => {
    const secrets = new Map([['password', 'first']])
    const fixture = withSecrets(secrets)
    const { engine, fetchSecret } = fixture
    fixture.place(unit, [run('--secret password')])
    await fixture.untilState(unit, 'active/running')
    if (moment === 'after a crash') engine.killContainer(engine.running[0]!.id)
    await fixture.time.runFor(1000)
    const before = engine.running
    secrets.set('password', 'second')
    fixture.fetchSecret = (request) =>
      moment === 'during the stop' && engine.running.length > 0
        ? fetchSecret(request)
        : Promise.reject(new JangadaError('JGD_NO_QUORUM', 'no leader'))
    fixture.place(unit, [run('--secret password')], { hash: 'hash-2' })
    await fixture.time.runFor(60_000)
    if (moment !== 'during the stop') {
      t.same(engine.running, before)
      t.match(fixture.state(unit), { message: /no leader/, updateFault: undefined })
      fixture.fetchSecret = fetchSecret
    }
    await fixture.until('it runs', () => fixture.state(unit)?.run.state === 'running')
    t.match(secretsAndVariables(fixture), { '/run/secrets/password': 'second' })
  })
}

t.test('a secret that was removed is not used again, even by a partitioned machine', async (t) => {
  const secrets = new Map([['password', 'hunter2']])
  const fixture = withSecrets(secrets)
  fixture.place(unit, [run('--secret password'), 'Restart=always'])
  await fixture.untilState(unit, 'active/running')
  secrets.clear()
  await fixture.time.runFor(60_000)
  t.equal(fixture.stateText(unit), 'active/running', 'a running container is not stopped')
  fixture.engine.killContainer(fixture.state(unit)?.containerId ?? '')
  await fixture.until('it waits', () => /does not exist/.test(fixture.state(unit)?.message ?? ''))
  fixture.fetchSecret = () => Promise.reject(new JangadaError('JGD_NO_QUORUM', 'no leader'))
  await fixture.time.runFor(60_000)
  t.match(fixture.state(unit), { run: { state: 'waiting' }, message: /no leader/ })
})

t.test('a new unit file with a missing secret does not stop the running container', async (t) => {
  const secrets = new Map<string, string>()
  const fixture = withSecrets(secrets)
  fixture.place(unit, [run('')])
  await fixture.untilState(unit, 'active/running')
  const { containerId } = fixture.state(unit) ?? {}
  fixture.place(unit, [run('--secret password')], { hash: 'hash-2' })
  await fixture.time.runFor(60_000)
  t.match(fixture.state(unit), {
    run: { state: 'waiting' },
    oldRun: { containerId, isReady: true },
    message:
      'its old container keeps running until the new one can start: the secret password does not exist. Next: jangada secret set password',
  })
  t.equal(fixture.engine.running.length, 1)
  secrets.set('password', 'hunter2')
  await fixture.until('it is replaced', () => {
    return fixture.stateText(unit) === 'active/running' && fixture.state(unit)?.hash === 'hash-2'
  })
  t.match(secretsAndVariables(fixture), { '/run/secrets/password': 'hunter2' })
})

t.test(
  'secrets are removed from the machine when the container of their unit is removed',
  async (t) => {
    const fixture = withSecrets(new Map([['password', 'hunter2']]))
    fixture.place(unit, [run('--secret password')])
    await fixture.untilState(unit, 'active/running')
    t.same(await fixture.secretFiles.units(), [unit])
    fixture.unplace(unit)
    await fixture.until('the container is gone', () => fixture.engine.all.length === 0)
    await fixture.time.runFor(20_000)
    t.same(await fixture.secretFiles.units(), [])
  },
)

t.test('a secret in the output of a failed container is not reported', async (t) => {
  const fixture = withSecrets(new Map([['password', 'hunter2\n']]))
  fixture.place(unit, [run('--secret password', "sh -c 'echo login with hunter2 failed; exit 3'")])
  await fixture.until('the output is reported', () =>
    /login/.test(fixture.state(unit)?.message ?? ''),
  )
  t.equal(fixture.state(unit)?.message, 'exit code 3: "login with … failed"')
  t.notMatch(JSON.stringify([fixture.reports, await fixture.events()]), /hunter2/)
})
