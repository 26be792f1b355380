import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import {
  Confirmations,
  type ConfirmationsOptions,
} from '../../../../src/node/leader/overlay/confirmations.ts'

const machines = Array.from({ length: 300 }, (_, at) => {
  const prefix = `10.${192 + Math.floor(at / 64)}.${(at % 64) * 4}`
  const addresses = [10, 11, 12, 13].map((last) => `${prefix}.${last}`)
  return { machine: `m${at}`, subnet: `${prefix}.0/22`, addresses }
})

/** A new leader, which asks all machines about each container. Its pauses end at once. */
function start(askInUse: ConfirmationsOptions['askInUse']): Confirmations {
  const after = (_ms: number, fire: () => void) => queueMicrotask(fire)
  const { signal } = new AbortController()
  const options = { askInUse, isAlive: () => true, clock: { monotonicMs: () => 0, after }, signal }
  const confirmations = new Confirmations(options as never)
  const writes = { members: { earlier: [], wanted: [] } }
  confirmations.noteWrites({ subnets: { values: machines } } as never, writes as never, true)
  return confirmations
}

t.test('1,200 stops cost about two calls to each machine, however slow they are', async (t) => {
  const answer = Promise.withResolvers<string[]>()
  let calls = 0
  const confirmations = start(() => {
    calls += 1
    return answer.promise
  })
  const askForAll = async (): Promise<number> => {
    const left = machines.flatMap((each) => confirmations.unconfirmed(each.machine, each.addresses))
    await setImmediate()
    return left.length
  }
  t.same([await askForAll(), await askForAll(), calls], [1200, 1200, 32])
  answer.resolve([])
  await setImmediate()
  await askForAll()
  await askForAll()
  t.equal(await askForAll(), 0)
  t.ok(calls <= 2 * machines.length + 32, `${calls} calls`)
})

t.test("a machine cannot ask about another machine's containers", async (t) => {
  const confirmations = start(() => Promise.reject(new Error('no call is expected')))
  t.same(confirmations.unconfirmed('m1', machines[0]!.addresses), [])
})
