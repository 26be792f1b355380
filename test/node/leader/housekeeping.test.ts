/** A leader removes old records from the store. A wrong wall clock must not make it remove records early. */
import type { Test } from 'tap'
import t from 'tap'
import { toBase64, utf8 } from '../../../src/base/encoding/bytes.ts'
import { term } from '../../../src/base/ids.ts'
import {
  admissions,
  crashes,
  eventKey,
  events,
  nonces,
  sealedKeys,
  secrets,
  tokens,
  units,
  votingPreferences,
} from '../../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
import { listRecords } from '../../../src/node/cluster-state/follow.ts'
import { readLocalRecord } from '../../../src/node/cluster-state/record-access.ts'
import type { ControllerContext } from '../../../src/node/leader/context.ts'
import { Housekeeping } from '../../../src/node/leader/housekeeping.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import {
  ids,
  machine,
  makeNode,
  type Node,
  silentLog,
  putUnitState,
  unitFile,
} from '../api/fixture.ts'

const hourMs = 3_600_000
const wallMs = 10_000 * hourMs

interface TestLeader {
  readonly store: Node['store']
  readonly ask: Node['ask']
  /** Runs one round of housekeeping at the given monotonic time. */
  readonly runRoundAt: (nowMs: number) => Promise<void>
}

async function startHousekeeping(t: Test): Promise<TestLeader> {
  const node = await makeNode()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  /** The test starts each round with `fire`. */
  const timer = { fire: (): void => undefined, sleeps: 0 }
  let monotonicMs = 0
  const clock: Clock = {
    monotonicMs: () => monotonicMs,
    wallMs: () => wallMs,
    after: (_delayMs, fire) => {
      timer.fire = fire
      timer.sleeps += 1
      return { cancel: () => undefined }
    },
    atEndOfLoopTurn: setImmediate,
  }
  // Housekeeping also reads the member's own copy of the keys.
  const member = { store: node.store.store }
  const store = Object.assign(node.store, { member })
  const context = { ...node.context, store, clock, log: silentLog } as unknown as ControllerContext
  new Housekeeping(context, { signal: stop.signal, term: term(1), electedMs: 0 }).start()
  const runRoundAt = async (nowMs: number): Promise<void> => {
    monotonicMs = nowMs
    const { sleeps } = timer
    timer.fire()
    while (timer.sleeps === sleeps) await new Promise(setImmediate)
  }
  return { store, ask: node.ask, runRoundAt }
}

t.test(
  'a leader whose wall clock is ahead keeps nonces for a day, and removes no events',
  async (t) => {
    const { store, runRoundAt } = await startHousekeeping(t)
    const hash = 'a'.repeat(64)
    const nonce = { v: 1, keyHash: hash, machineId: '1'.repeat(32), redeemedMs: 1, expiresMs: 2 }
    const event = { v: 1, atMs: 1, kind: 'test', severity: 'info', message: '', code: '' } as const
    store.put(
      nonces.put(nonce as Parameters<typeof nonces.put>[0], hash),
      events.put({ ...event, machine: '', unit: '' }, eventKey(1, 'x')),
    )
    const hasNonceAfterRound = async (nowMs: number): Promise<boolean> => {
      await runRoundAt(nowMs)
      return store.store.get(nonces.key(hash)) !== undefined
    }
    t.ok(await hasNonceAfterRound(0), 'the nonce stays when the leader finds it for the first time')
    t.ok(await hasNonceAfterRound(23 * hourMs))
    t.notOk(await hasNonceAfterRound(25 * hourMs), 'after a day the nonce has certainly expired')
    t.ok(
      store.store.get(events.key(eventKey(1, 'x'))),
      'events are removed only when there are too many',
    )
  },
)

t.test('a token without a name is deleted when it has expired by both clocks', async (t) => {
  const { store, runRoundAt } = await startHousekeeping(t)
  const { value: first } = (await listRecords(store, tokens, 'local'))[0]!
  const cases = Object.entries({
    short: { createdMs: 0, expiresMs: hourMs },
    long: { createdMs: 0, expiresMs: 100 * hourMs },
    named: { createdMs: 0, expiresMs: hourMs, name: 'alice' },
    valid: { createdMs: wallMs, expiresMs: wallMs + hourMs },
  }).map(([title, fields], at) => ({ title, fields, id: String(at).repeat(16) }))
  for (const { fields, id } of cases) store.put(tokens.put({ ...first, ...fields, id }, id))
  const keptAt = async (hours: number): Promise<string[]> => {
    await runRoundAt(hours * hourMs)
    return cases.filter(({ id }) => store.store.get(tokens.key(id))).map(({ title }) => title)
  }
  t.same(await keptAt(0), ['short', 'long', 'named', 'valid'], 'the wall clock may be ahead')
  t.same(await keptAt(24), ['short', 'long', 'named', 'valid'])
  t.same(await keptAt(25), ['long', 'named', 'valid'])
  t.same(await keptAt(124), ['named', 'valid'])
})

t.test('an old crash record is deleted, however many recent records sort before it', async (t) => {
  const { store, runRoundAt } = await startHousekeeping(t)
  const putCrash = (unit: string, atMs: number): void =>
    store.put(
      { kind: 'put', key: units.key(unit), value: utf8('{}') },
      crashes.put(
        {
          v: 1,
          unit,
          hash: 'h',
          untilMs: atMs,
          startLimitHit: false,
          message: '',
          failures: [{ machine: ids.n1, atMs }],
        },
        unit,
      ),
    )
  const recentUnits = Array.from({ length: 250 }, (_, at) => `a${at}.service`)
  for (const unit of recentUnits) putCrash(unit, wallMs)
  const hasCrash = (unit: string): boolean => store.store.get(crashes.key(unit)) !== undefined
  for (const old of ['z.service', 'a.service']) {
    putCrash(old, wallMs - 2 * hourMs)
    for (let rounds = 0; rounds < 10 && hasCrash(old); rounds += 1) await runRoundAt(0)
    t.notOk(hasCrash(old), old)
  }
  t.ok(recentUnits.every(hasCrash))
})

/** A machine has left the cluster, but the store still has the state of a unit on that machine. */
async function setUpDepartedMachine(t: Test, changes: { readonly silent?: true }) {
  const { store, runRoundAt } = await startHousekeeping(t)
  const { value: first } = (await listRecords(store, admissions, 'local'))[0]!
  const admission = { ...first, machineId: ids.n2 }
  store.put(
    machine(ids.n2, 'n2', {
      status: 'left',
      statusSinceMs: 1,
      keyHash: admission.keyHash,
      ...changes,
    }),
    admissions.put(admission, ids.n2),
    votingPreferences.put({ v: 1, machineId: ids.n2, preference: 'worker', setMs: 1 }, ids.n2),
    putUnitState({ store }, 'db.service', ids.n2),
  )
  const isAdmittedAfterRoundAt = async (nowMs: number): Promise<boolean> => {
    await runRoundAt(nowMs)
    return store.store.get(admissions.key(ids.n2)) !== undefined
  }
  return { store, isAdmittedAfterRoundAt }
}

t.test("a removed machine's copies of the cluster's keys are deleted", async (t) => {
  const { store, isAdmittedAfterRoundAt } = await setUpDepartedMachine(t, {})
  const others = await listRecords(store, sealedKeys, 'local')
  t.equal(others.length, 2)
  for (const { value } of others)
    store.put(sealedKeys.put({ ...value, machineId: ids.n2 }, value.name, ids.n2))
  await isAdmittedAfterRoundAt(0)
  await isAdmittedAfterRoundAt(hourMs)
  t.same(await listRecords(store, sealedKeys, 'local'), others)
})

for (const changes of [{}, { silent: true }] as const) {
  const titlePrefix = 'silent' in changes ? 'a silent' : 'a'
  t.test(`${titlePrefix} machine that has left gets an hour to stop its units`, async (t) => {
    const { store, isAdmittedAfterRoundAt } = await setUpDepartedMachine(t, changes)
    t.same(
      [
        await isAdmittedAfterRoundAt(0),
        await isAdmittedAfterRoundAt(hourMs - 1),
        await isAdmittedAfterRoundAt(hourMs),
      ],
      [true, true, false],
    )
    const all = (await listRecords(store, events, 'local')).map(({ value }) => value)
    t.match(
      all.filter(({ kind }) => kind === 'machine.left'),
      [{ severity: 'warning', message: /^n2 .* may still be running/ }],
    )
  })
}

t.test('a new-key request is dropped once the machine is back with its old key', async (t) => {
  const { store, runRoundAt } = await startHousekeeping(t)
  const { value: first } = (await listRecords(store, admissions, 'local'))[0]!
  const admission = { ...first, machineId: ids.n2 }
  const key = { keyHash: 'b'.repeat(64), publicKey: '' }
  const newKeyRequest = { ...key, name: 'n2', address: '', requestedMs: 1 }
  store.put(admissions.put({ ...admission, newKeyRequest }, ids.n2))
  const admissionAfterRound = async (status: 'lost' | 'ready') => {
    store.put(machine(ids.n2, 'n2', { status, keyHash: admission.keyHash }))
    await runRoundAt(0)
    return (await readLocalRecord(store, admissions, ids.n2))?.value
  }
  t.same(await admissionAfterRound('lost'), { ...admission, newKeyRequest })
  t.same(await admissionAfterRound('ready'), admission)
})

/** `ask` writes the admission and the redeemed nonce of a waiting machine, and returns the keys of both records. */
async function setUpWaitingMachines(t: Test) {
  const { store, runRoundAt } = await startHousekeeping(t)
  const { value: first } = (await listRecords(store, admissions, 'local'))[0]!
  const redeem = (n: number, machineId: string): string => {
    const hash = n.toString(16).padStart(64, '0')
    const nonce = { v: 1, keyHash: first.keyHash, machineId, redeemedMs: 1, expiresMs: 2 } as const
    store.put(nonces.put(nonce, hash))
    return nonces.key(hash)
  }
  const ask = (n: number, state: AdmissionRecord['state'] = 'pending') => {
    const machineId = n.toString(16).padStart(32, '0')
    store.put(admissions.put({ ...first, machineId, state }, machineId))
    return { admission: admissions.key(machineId), nonce: redeem(n, machineId) }
  }
  const has = (key: string): boolean => store.store.get(key) !== undefined
  return { store, runRoundAt, ask, redeem, has }
}

t.test('the oldest requests are deleted when too many machines wait for admission', async (t) => {
  const { store, runRoundAt, ask, has } = await setUpWaitingMachines(t)
  const decided = [ask(1, 'approved'), ask(3, 'joined')]
  // The later requests have the lower ids.
  const flood = Array.from({ length: 1024 + 600 }, (_, at) => ask(5000 - at))
  await runRoundAt(0)
  t.equal(flood.filter(({ admission }) => has(admission)).length, 1024)
  t.ok(flood.slice(600).every(({ admission }) => has(admission)))
  t.ok(
    decided.every(({ admission }) => has(admission)),
    'the decisions of operators stay',
  )
  await runRoundAt(0)
  const all = (await listRecords(store, events, 'local')).map(({ value }) => value)
  t.match(
    all.filter(({ kind }) => kind === 'machine.requests-deleted'),
    { length: 1, 0: { severity: 'warning', message: /the 600 oldest/ } },
  )
})

t.test('a machine can ask again if its request is deleted after days of waiting', async (t) => {
  const { runRoundAt, ask, has } = await setUpWaitingMachines(t)
  const waiting = ask(1)
  const joined = ask(2, 'joined')
  await runRoundAt(0)
  await runRoundAt(48 * hourMs)
  for (let n = 0; n < 1024; n += 1) ask(10 + n)
  await runRoundAt(49 * hourMs)
  t.notOk(has(waiting.admission))
  t.ok(has(waiting.nonce), 'without this record, the cluster would refuse the expired nonce')
  t.notOk(has(joined.nonce))
})

t.test('a flood of requests leaves a limited number of used nonces', async (t) => {
  const { runRoundAt, ask, redeem, has } = await setUpWaitingMachines(t)
  const waiting = ask(1)
  const flood = Array.from({ length: 16_384 + 700 }, (_, at) => redeem(50_000 - at, ids.n2))
  await runRoundAt(0)
  await runRoundAt(10 * 60_000)
  t.ok(flood.every(has), 'a nonce that may still be valid cannot be redeemed again')
  await runRoundAt(31 * 60_000)
  t.equal(flood.filter(has).length, 16_384)
  t.ok(flood.slice(700).every(has))
  t.ok(has(waiting.nonce))
})

t.test('the secrets of a refused deployment are deleted after an hour', async (t) => {
  const { store, ask, runRoundAt } = await startHousekeeping(t)
  const storeSecret = async (project: string, value: string): Promise<string> => {
    const body = { secrets: [{ name: 'key', value: toBase64(utf8(value)) }] }
    return (await ask('POST', `/v1/projects/${project}/secrets`, body)).value.names[0]
  }
  const fileWith = (secret: string) => unitFile(`--secret ${secret} busybox true`)
  const deploy = async (project: string, name: string, secret: string) => {
    const services = [{ name, file: fileWith(secret), replicas: 1, ports: [] }]
    const body = { services, basedOn: 0, start: [name] }
    return (await ask('PUT', `/v1/projects/${project}`, body)).value
  }
  const namesAfterRoundAt = async (nowMs: number) => {
    await runRoundAt(nowMs)
    return new Set((await listRecords(store, secrets, 'local')).map(({ value }) => value.name))
  }

  await ask('PUT', '/v1/secrets/own', { value: 'of no project' })
  const deployed = await storeSecret('a-b', 'deployed')
  t.match(await deploy('a-b', 'c', deployed), { number: 1 })
  const refused = await storeSecret('a', 'refused')
  t.match(await deploy('a', 'b-c', refused), { error: { code: 'JGD_UNIT_EXISTS' } })
  const oneOff = await storeSecret('a', 'one-off')
  const file = `${fileWith(oneOff)}[X-Compose]\nProject=a\n`
  await ask('PUT', '/v1/units/a-run.service', { file })
  const retried = await storeSecret('a-b', 'retried')
  const used = ['own', deployed, oneOff]

  await runRoundAt(0)
  t.same(await namesAfterRoundAt(hourMs - 1), new Set([...used, refused, retried]))
  t.equal(await storeSecret('a-b', 'retried'), retried, 'another deployment is about to use it')
  t.same(await namesAfterRoundAt(hourMs), new Set([...used, retried]))
  t.same(await namesAfterRoundAt(2 * hourMs), new Set(used))
})
