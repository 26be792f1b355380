import t from 'tap'
import { admissions } from '../../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
import type { Forwarder } from '../../../src/node/api/route.ts'
import { ids } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

const waiting: AdmissionRecord = {
  v: 1,
  machineId: ids.n3,
  state: 'pending',
  keyHash: 'a'.repeat(64),
  publicKey: '',
  name: 'b1',
  macs: [],
  uuid: '',
  address: '10.77.0.99',
  by: 'nonce',
  tokenId: '',
  roleCeiling: 'worker',
  sticky: false,
  requestedMs: 1,
  decidedMs: 0,
}

t.test(
  'the list of pending machines prints the command that admits one with its disk',
  async (t) => {
    const { node, jangada } = await makeTestCluster(t)
    node.store.put(admissions.put(waiting, ids.n3))
    const { err } = await jangada('machines --pending')
    t.ok(
      err.endsWith(`jangada machine admit ${ids.n3}\n`),
      'a machine without a disk gets no such advice',
    )
    const disk = { name: 'sda', bytes: 8 * 2 ** 30, status: 'empty', reason: '' } as const
    node.store.put(admissions.put({ ...waiting, disks: [disk] }, ids.n3))
    const [, command = ''] =
      /jangada (machine admit .* --disk)\n/.exec((await jangada('machines --pending')).err) ?? []
    t.match(await jangada(command), { code: 0, out: /admitted, and may vote/ })
  },
)

t.test(
  'an empty disk is not suggested for a machine that may have data on another disk',
  async (t) => {
    const { node, jangada } = await makeTestCluster(t)
    const empty = { name: 'sdb', bytes: 8 * 2 ** 30, status: 'empty', reason: '' } as const
    const damaged = { ...empty, name: 'sda', status: 'labelled', isOwn: true } as const
    const { name, address, publicKey, requestedMs } = waiting
    const newKey = { name, address, publicKey, requestedMs, keyHash: 'b'.repeat(64) }
    const cases: Record<string, AdmissionRecord> = {
      'its disk is late': {
        ...waiting,
        state: 'joined',
        newKeyRequest: { ...newKey, disks: [empty] },
      },
      'its disk needs a repair': { ...waiting, disks: [damaged, empty] },
    }
    for (const [cause, admission] of Object.entries(cases)) {
      node.store.put(admissions.put(admission, ids.n3))
      t.match((await jangada('machines --pending')).err, new RegExp(`admit ${ids.n3}\n$`), cause)
    }
  },
)

t.test('root can take the right to vote from the machine that it works on', async (t) => {
  const isWorker = (): boolean => {
    const item = node.store.store.get(admissions.key(ids.n1))
    return item !== undefined && admissions.read(item)?.value.roleCeiling === 'worker'
  }
  const apiForwarder = () => (isWorker() ? ({} as Forwarder) : undefined)
  const { node, jangada } = await makeTestCluster(t, { apiForwarder })
  const joined = { machineId: ids.n1, state: 'joined', roleCeiling: 'voter' } as const
  node.store.put(admissions.put({ ...waiting, ...joined }, ids.n1))
  t.match(await jangada(`machine admit ${ids.n1} --no-voter`), { code: 0, err: /^$/ })
})

t.test('a shortened key and the name of a disk are refused with the next step', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada(`machine admit b1 --key ${'a'.repeat(16)}`), {
    code: 2,
    err: /all 64 digits[^]*jangada machines --pending --full/,
  })
  t.match(await jangada('machine admit b1 --erase-disk sda'), {
    code: 2,
    err: /"sda" is not the id of a disk/,
  })
})
