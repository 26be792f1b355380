/** WireGuard keys on their way from the device of one machine to the tables of the others. */
import t from 'tap'
import type { MachinesAnswer } from '../../src/node/api/answers.ts'
import { timeoutMs } from './cluster-helpers.ts'
import { Stack } from './stack-story.ts'
import { request } from './unit-helpers.ts'

const keyOf = (byte: number) => ({ publicKey: Buffer.alloc(32, byte).toString('base64') })

t.test('machines learn new keys, and a copied key stays with its first machine', async (t) => {
  const { cluster } = await Stack.start(6)
  const [first, second, third] = cluster.machines.map(({ overlay }) => overlay)
  if (first === undefined || second === undefined || third === undefined)
    throw new Error('too few machines')
  const keysOnFirst = (): string =>
    (first.tables?.peers ?? [])
      .flatMap(({ transport }) => ('publicKey' in transport ? transport.publicKey : []))
      .join()
  const waitForKey = (byte: number): Promise<boolean> =>
    cluster.runUntil(() => keysOnFirst() === keyOf(byte).publicKey, 4 * timeoutMs)

  first.replaceDevice(keyOf(1))
  second.replaceDevice(keyOf(2))
  t.ok(await waitForKey(2))
  const { machines } = await request<MachinesAnswer>(cluster, 'GET', '/v1/machines')
  t.strictSame(
    machines.slice(0, 3).map(({ overlay }) => overlay),
    [
      { isEncrypted: true },
      { isEncrypted: true },
      { isEncrypted: false, reason: 'no-kernel-support' },
    ],
  )

  second.replaceDevice(keyOf(3))
  t.ok(await waitForKey(3))

  const before = first.tables
  third.replaceDevice(keyOf(3))
  await cluster.runFor(10_000)
  t.equal(third.tables?.publicKey, keyOf(3).publicKey)
  t.strictSame(first.tables, before)
})
