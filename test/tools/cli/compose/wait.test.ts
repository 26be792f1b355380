import t from 'tap'
import { Progress, type WaitArguments } from '../../../../src/tools/cli/compose/wait.ts'
import { ids, putUnitState } from '../../../node/api/fixture.ts'
import { passTime } from '../fixture.ts'
import { db, setUpShop } from './shop.ts'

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
  const { err } = await compose('up')
  t.notMatch(err, /^shop-db-1: .*no room/m, 'the progress leaves out the earlier try')
  t.match(err, 'jangada doctor')
})
