import t from 'tap'
import { admissions, labels, machines } from '../../../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../../src/core/records/schemas/trust.ts'
import { register, type MachineFacts } from '../../../../src/node/agent/status/register.ts'
import { LocalStore } from '../../../support/local-store.ts'
import { clock, entropy, ids } from '../../api/fixture.ts'

const id = ids.n2
const facts: MachineFacts = {
  name: 'n2',
  address: '10.77.0.2',
  keyHash: 'a'.repeat(64),
  metadata: { zone: 'own' },
  bootId: 'b',
  cpus: 1,
  memoryBytes: 1,
  durable: false,
  version: '0',
  featureLevel: 1,
  architecture: 'amd64',
  liveRestore: true,
}

t.test(
  'a machine has the labels of its boot profile, unless its own labels or an operator override them',
  async (t) => {
    const store = new LocalStore()
    const admission: AdmissionRecord = {
      v: 1,
      machineId: id,
      state: 'joined',
      keyHash: facts.keyHash,
      publicKey: '',
      name: 'n2',
      macs: [],
      uuid: '',
      address: '',
      by: 'nonce',
      tokenId: '',
      roleCeiling: 'worker',
      sticky: true,
      profileLabels: { zone: 'profile', rack: '7', gpu: 'yes' },
      requestedMs: 0,
      decidedMs: 0,
    }
    const overrides = { gpu: null, owner: 'ada' }
    store.put(admissions.put(admission, id))
    store.put(labels.put({ v: 1, machineId: id, overrides, setMs: 0 }, id))
    const metadata = async (): Promise<unknown> => {
      t.equal(await register({ machineId: id, store, clock, entropy }, () => facts), 'written')
      const { items } = await store.range({ key: machines.key(id) }, 'local')
      return items[0] && machines.read(items[0])?.value.metadata
    }
    t.same(await metadata(), { zone: 'own', rack: '7', owner: 'ada' })
    store.put(admissions.put({ ...admission, profileLabels: { rack: '8' } }, id))
    t.same(await metadata(), { zone: 'own', rack: '8', owner: 'ada' })
  },
)

t.test('a new agent keeps the reported WireGuard key until it has read the device', async (t) => {
  const context = { machineId: id, store: new LocalStore(), clock, entropy }
  const encryption = { publicKey: `${'A'.repeat(43)}=` }
  t.equal(await register(context, () => ({ ...facts, encryption })), 'written')
  t.equal(await register(context, () => facts), 'unchanged')
})
