import t from 'tap'
import { Progress, type WaitArguments } from '../../../../src/tools/cli/compose/wait.ts'
import { ids, putUnitState, machine } from '../../../node/api/fixture.ts'
import { passTime } from '../fixture.ts'
import { db, setUpShop } from './shop.ts'
import { revision } from '../../../../src/base/ids.ts'
import { units } from '../../../../src/core/records/keyspace.ts'

function printedFor(states: readonly string[]): string[] {
  const printed: string[] = []
  const stderr = (line: string): void => void printed.push(line.slice('web-1: '.length, -1))
  const progress = new Progress({ environment: { monotonicMs: () => 0, stderr } } as WaitArguments)
  for (const state of states) progress.show([`web-1: ${state}`])
  return printed
}

t.test('the progress shows a recovery, but not each round of a restart loop', async (t) => {
  const recovery = ['running', 'exited (1)', 'running']
  t.same(printedFor(recovery), recovery)
  t.same(printedFor([...recovery, 'exited (2)', 'running', 'exited (1)', 'running']), recovery)
})

t.test('an update that its machine blocks while the old container serves', async (t) => {
  const { jangada, compose, write, node } = await setUpShop(t)
  write(db)
  const [{ name, hash }] = JSON.parse((await compose('up --json')).out).units
  const blocked = {
    hash,
    run: { state: 'waiting', reason: 'resource' },
    oldRun: { hash: 'old', containerId: 'old', isReady: true },
    updateFault: 'machine',
    retries: 0,
    message: 'no room',
  } as const
  node.store.put(putUnitState(node, name, ids.n1, blocked))
  await passTime(node, 0)
  await passTime(node, 5000)
  const { out } = await jangada('status')
  t.match(out, 'old container')
  t.match(out, 'jangada doctor')

  // The leader's next step comes after the command has first read the status.
  const hasRead = Promise.withResolvers<void>()
  const { transact } = node.store
  node.store.transact = async (transaction) => {
    if (transaction.term !== undefined) await hasRead.promise
    return transact(transaction)
  }
  const { err } = await compose('up', { sleep: async () => hasRead.resolve() })
  t.notMatch(err, /^shop-db-1: .*no room/m, 'the progress leaves out the earlier try')
  t.match(err, 'jangada doctor')
})

t.test('a unit waits for a dependency that the same request launches', async (t) => {
  const { compose, write, node } = await setUpShop(t)
  write(db, 'app: {image: "app:1", depends_on: [db]}')
  const fromRevision = revision(node.store.store.revision + 1)
  for (const line of ['up', 'stop', 'start']) await compose(line)
  const changes = node.store.store.history(fromRevision, units.range.key, units.range.rangeEnd)
  const holds = (changes.kind === 'history' ? changes.batches : [])
    .flatMap(({ events }) => events)
    .flatMap((event) => (event.kind === 'put' && units.read(event.item)?.value.hold) || [])
  t.same([...new Set(holds.map(({ awaited }) => awaited))], ['shop-db@1.service'])
})

t.test('a new rule of a route gets a warning while a machine is lost', async (t) => {
  const { compose, write, node } = await setUpShop(t)
  const warns = async (rule: string): Promise<boolean> => {
    write(`web: {image: "web:1", x-hosts: [{host: a.example.com, port: 80, ${rule}}]}`)
    const { code, err } = await compose('up --no-wait')
    t.equal(code, 0, err)
    return /^warning: .*n2.*a\.example\.com/m.test(err)
  }
  await warns('')
  t.notOk(await warns('allow: [10.0.0.0/8]'))
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  t.notOk(await warns('allow: [10.0.0.0/8]'))
  t.ok(await warns('allow: [10.1.0.0/16]'))
})
