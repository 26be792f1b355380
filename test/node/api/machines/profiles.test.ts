import t from 'tap'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { machineIdCandidates } from '../../../../src/core/trust/machine-id.ts'
import { makeNode } from '../fixture.ts'

const mac = '52:54:00:12:34:56'

t.test('an operator sees which boot profile applies to a machine, and why', async (t) => {
  const node = await makeNode()
  const set = (name: string, settings: Record<string, string>) =>
    node.ask('PATCH', '/v1/profiles', { name, settings })
  const show = async (machine: string) =>
    (await node.ask('GET', `/v1/machines/${encodeURIComponent(machine)}/profile`)).value
  t.match(await show(mac), { machine: mac, profile: 'default', matches: [] })

  t.equal((await set('default', { console: 'ttyS1,115200' })).status, 200)
  t.equal((await set('vendor', { 'match-mac': '52:54:00:*', 'boot-from': 'disk' })).status, 200)
  t.match(await show(mac), {
    profile: 'vendor',
    matches: ['MAC address 52:54:00:*'],
    settings: [
      { name: 'image', value: 'jangada', from: null },
      { name: 'kernel-arguments', value: '', from: null },
      { name: 'console', value: 'ttyS1,115200', from: 'default' },
      { name: 'boot-from', value: 'disk', from: 'vendor' },
    ],
  })

  t.equal((await set('gpu', { 'match-labels': 'gpu=yes', image: 'none' })).status, 200)
  const [admission] = (await node.store.range(keyspace.admissions.range, 'local')).items
  const admitted = admission && keyspace.admissions.read(admission)?.value
  const macs = ['52:54:00:00:00:02']
  const [id] = machineIdCandidates({ uuid: '', macs })
  if (admitted === undefined || id === undefined)
    throw new Error('expected an admission record for the first machine')
  const admittedHardware = { macs, uuid: '' }
  const n2 = { ...admitted, name: 'n2', machineId: id, macs, admittedHardware }
  node.store.put(keyspace.admissions.put(n2, id))
  const machine = {
    v: 1,
    id,
    name: 'n2',
    address: '10.77.0.1',
    keyHash: 'a'.repeat(64),
    status: 'ready',
    statusSinceMs: 0,
    bootId: '',
    cpus: 1,
    memoryBytes: 1,
    roleCeiling: 'worker',
    durable: false,
    version: '0',
    featureLevel: 1,
    architecture: 'amd64',
    liveRestore: true,
  } as const
  const metadata = { gpu: 'yes' }
  node.store.put(keyspace.machines.put({ ...machine, metadata }, id))
  t.match(await show('n2'), { profile: 'vendor' }, 'self-reported labels select no profile')
  // `overrides` holds the labels that an operator has set.
  node.store.put(keyspace.machines.put({ ...machine, metadata, overrides: metadata }, id))
  t.match(await show('n2'), { machine: 'n2', profile: 'gpu', others: ['vendor'] })
  t.match(await show('52:54:00:00:00:02'), { machine: 'n2', profile: 'gpu' })
  t.equal((await show('n9')).error.code, 'JGD_NOT_FOUND')
})

t.test('a cloud-config is checked, stored encrypted, and never shown', async (t) => {
  const node = await makeNode()
  const set = (cloudConfig: string, settings: Record<string, string> = {}) =>
    node.ask('PATCH', '/v1/profiles', { name: 'default', settings, cloudConfig })
  const refused = await set('#cloud-config\npackages: [htop]\n')
  t.match(refused, { status: 400, value: { error: { message: /line 2: packages is not/ } } })
  t.same((await node.ask('GET', '/v1/profiles')).value, { profiles: [] })

  t.equal((await set('#cloud-config\nruncmd: [echo secret]\n', { console: 'tty0' })).status, 200)
  const { text, value } = await node.ask('GET', '/v1/profiles')
  t.match(value.profiles[0].settings, [{ name: 'console' }, { name: 'cloud-config' }])
  t.notMatch(text, 'secret')
  const countCloudConfigs = async (): Promise<number> =>
    (await node.store.range(keyspace.cloudConfigs.range, 'local')).items.length
  t.equal(await countCloudConfigs(), 1)
  const removal = { name: 'default', settings: { 'cloud-config': '' } }
  t.equal((await node.ask('PATCH', '/v1/profiles', removal)).status, 200)
  t.equal(await countCloudConfigs(), 0)
})

t.test('invalid profiles are refused with the reason, and change nothing', async (t) => {
  const node = await makeNode()
  const set = (name: string, settings: Record<string, string>) =>
    node.ask('PATCH', '/v1/profiles', { name, settings })
  t.equal((await set('one', { 'match-mac': mac, image: 'none' })).status, 200)
  const before = (await node.ask('GET', '/v1/profiles')).value
  for (const [name, settings, message] of [
    ['one', { image: 'debian' }, /there is no image debian/],
    ['one', { image: 'jangada.previous' }, /upgrades replace and delete/],
    ['one', { image: 'jangada.next' }, /upgrades replace and delete/],
    ['one', { 'match-mac': '' }, /selects no machines/],
    ['two', { 'match-mac': mac }, /one already selects/],
    ['one', { consoles: 'tty0' }, /no setting consoles/],
    ['one', { console: '$x' }, /console=\$x: expected up to 4 words/],
    ['One', { image: 'none' }, /cannot be the name/],
  ] as const) {
    const refused = await set(name, settings)
    t.match(refused, { status: 400, value: { error: { code: 'JGD_BAD_REQUEST', message } } })
  }
  t.same((await node.ask('GET', '/v1/profiles')).value, before)
  t.equal((await set('one', { 'match-mac': '', image: '' })).status, 200)
  t.same((await node.ask('GET', '/v1/profiles')).value, { profiles: [] })
})

t.test('if two concurrent requests select the same MAC address, one is refused', async (t) => {
  const node = await makeNode()
  // Holds each write back until both requests have passed validation.
  const { transact } = node.store
  const bothValidated = Promise.withResolvers<void>()
  let writes = 0
  node.store.transact = async (transaction) => {
    writes += 1
    if (writes === 2) bothValidated.resolve()
    await bothValidated.promise
    return transact(transaction)
  }
  const responses = await Promise.all(
    ['one', 'two'].map((name) =>
      node.ask('PATCH', '/v1/profiles', { name, settings: { 'match-mac': mac } }),
    ),
  )
  t.same(new Set(responses.map(({ status }) => status)), new Set([200, 400]))
  t.equal((await node.ask('GET', '/v1/profiles')).value.profiles.length, 1)
})

t.test('the default profile must keep disk=yes while a voter profile inherits it', async (t) => {
  const node = await makeNode()
  const set = (name: string, settings: Record<string, string>) =>
    node.ask('PATCH', '/v1/profiles', { name, settings })
  t.equal((await set('default', { disk: 'yes' })).status, 200)
  t.equal((await set('voters', { 'match-mac': mac, voter: 'yes' })).status, 200)
  const refused = { status: 400, value: { error: { message: /profile voters inherits disk=yes/ } } }
  t.match(await set('default', { disk: 'no' }), refused)
  t.match(await set('default', { disk: '' }), refused, 'deleting the profile is refused too')
  t.equal((await set('default', { console: 'tty0' })).status, 200)
  t.equal((await set('voters', { disk: 'yes' })).status, 200)
  t.equal((await set('default', { disk: 'no' })).status, 200)
})

t.test(
  'a cloud-config that is too large only after escaping is refused with both sizes',
  async (t) => {
    const node = await makeNode()
    const cloudConfig = `#cloud-config\n${'#\n'.repeat(12_000)}`
    const body = { name: 'default', settings: {}, cloudConfig }
    const { error } = (await node.ask('PATCH', '/v1/profiles', body)).value
    t.match(error.message, /24014 bytes, or 36017 as a JSON string.* 32768/)
  },
)
