import t from 'tap'
import { revisions } from '../../../../src/core/records/keyspace.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { type AskOptions, makeNode, type Node, unitFile } from '../fixture.ts'
import { newTokenOptions } from '../jobs/fixture.ts'

const instances = (prefix: string, count: number, file = unitFile()) =>
  Array.from({ length: count }, (_, at) => ({
    name: `${prefix}@${at + 1}.service`,
    file,
    desired: 'launched',
  }))

const change = (node: Node, action: string, units: readonly object[]) =>
  node.ask('POST', `/v1/unit-changes?action=${action}`, { units })

async function messagesOf(node: Node, unit: string, token?: AskOptions): Promise<string[]> {
  const { value } = await node.ask('GET', `/v1/events?unit=${unit}`, undefined, token)
  return value.events.map(({ message }: { message: string }) => message)
}

t.test('a request writes one event for each service, which each of its units finds', async (t) => {
  const node = await makeNode()
  const refused = { name: 'web@bad.service', file: 'nonsense' }
  await change(node, 'submit', [...instances('web', 100), refused, ...instances('db', 1)])
  await change(node, 'stop', instances('web', 2))
  t.equal((await messagesOf(node, '*')).length, 3)
  t.same(await messagesOf(node, 'db@1.service'), ['db@1.service was submitted and started'])
  t.match((await messagesOf(node, 'web@77.service')).join(), /more were submitted and started$/)
  t.equal((await messagesOf(node, 'web@2.service'))[1], 'web@1.service, web@2.service were stopped')
  t.same(await messagesOf(node, refused.name), [])
})

t.test('each unit is in one event if the request needs several transactions', async (t) => {
  const node = await makeNode()
  await change(node, 'submit', instances('web', 600))
  await change(node, 'stop', instances('web', 600))
  t.equal((await messagesOf(node, '*')).length, 3 + 2)
  for (const number of [254, 255, 256, 510, 511, 512, 600])
    t.equal((await messagesOf(node, `web@${number}.service`)).length, 2, `${number}`)
})

t.test('a limited token sees a shared event, but not its other units', async (t) => {
  const node = await makeNode()
  const file = unitFile('busybox', '[X-Fleet]\nMachineMetadata=rack=r%i')
  await change(node, 'submit', instances('web', 20, file))
  for (const limits of [{ units: ['web@20'] }, { machines: { rack: ['r20'] } }]) {
    const token = await newTokenOptions(node, { scope: 'read', ...limits })
    for (const path of ['/v1/events', '/v1/status']) {
      const { value, text } = await node.ask('GET', path, undefined, token)
      t.has(value.events, [{ kind: 'unit.submitted', unit: 'web@20.service' }], path)
      t.notMatch(text, 'web@1', path)
    }
    t.same(await messagesOf(node, 'web@19.service', token), [])
  }
})

t.test('one instance among many is refused if its number makes it privileged', async (t) => {
  const node = await makeNode()
  const token = await newTokenOptions(node, { scope: 'deploy' })
  const units = [
    ...instances('web', 9, unitFile('-p 73%i0:80 busybox')),
    ...instances('db', 3, unitFile('--name db-%i -v /srv:/data busybox')),
  ]
  const { value } = await node.ask('POST', '/v1/unit-changes?action=submit', { units }, token)
  const refused = value.failed.map(({ name }: { name: string }) => name)
  t.same(refused, ['web@8.service', 'db@1.service', 'db@2.service', 'db@3.service'])
})

t.test(
  'another instance does not erase the image that its revision records meanwhile',
  async (t) => {
    const node = await makeNode()
    const { store } = node
    await change(node, 'submit', instances('web', 1))
    const read = async () => (await listRecords(store, revisions, 'local'))[0]!.value
    const pinned = { ...(await read()), image: { name: 'app', digest: `sha256:${'d'.repeat(64)}` } }
    const { transact } = store
    store.transact = (transaction) => {
      store.transact = transact
      store.put(revisions.put(pinned, pinned.service, pinned.id))
      return transact(transaction)
    }
    await change(node, 'submit', instances('web', 2))
    t.same(await read(), pinned)
  },
)
