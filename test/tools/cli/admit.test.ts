import t from 'tap'
import { admissions } from '../../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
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
    t.ok(err.endsWith(`jangada admit ${ids.n3}\n`), 'a machine without a disk gets no such advice')
    const disk = { name: 'sda', bytes: 8 * 2 ** 30, status: 'empty', reason: '' } as const
    node.store.put(admissions.put({ ...waiting, disks: [disk] }, ids.n3))
    const [, command = ''] =
      /jangada (admit .* --disk)\n/.exec((await jangada('machines --pending')).err) ?? []
    t.match(await jangada(command), { code: 0, out: /admitted, and may vote/ })
  },
)

t.test('a shortened key and the name of a disk are refused with the next step', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada(`admit b1 --key ${'a'.repeat(16)}`), {
    code: 2,
    err: /all 64 digits[^]*jangada machines --pending --full/,
  })
  t.match(await jangada('admit b1 --erase-disk sda'), {
    code: 2,
    err: /"sda" is not the id of a disk/,
  })
})
