/** Root on a voter could admit a key for which no machine registers. No list showed it, and no command removed it. */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { machineId } from '../../../src/base/ids.ts'
import { admissions } from '../../../src/core/records/keyspace.ts'
import { readRecord } from '../../../src/node/cluster-state/record-access.ts'
import { ids, machine } from '../../node/api/fixture.ts'
import { makeTestCluster } from '../../tools/cli/fixture.ts'

t.test('a key without a machine is listed, and can be revoked', async (t) => {
  const { jangada, node } = await makeTestCluster(t)
  const { store } = node
  const first = (await readRecord(store, admissions, ids.n1))!.value
  const hidden = ['a', 'b', 'c', 'd', 'e'].map((digit) => machineId(digit.repeat(32)))
  const [plain, approved, behindLeft, disguised, incomplete] = hidden
  const { v, state, keyHash, roleCeiling } = first
  store.put(
    admissions.put({ ...first, machineId: plain!, name: 'spare' }, plain!),
    admissions.put({ ...first, machineId: approved!, state: 'approved' }, approved!),
    admissions.put({ ...first, machineId: behindLeft! }, behindLeft!),
    machine(behindLeft!, 'gone', { status: 'left' }),
    admissions.put(first, disguised!),
    // A handshake reads only these fields.
    {
      kind: 'put',
      key: admissions.key(incomplete!),
      value: utf8(JSON.stringify({ v, state, keyHash, roleCeiling })),
    },
  )
  const listed = async () => (await jangada('machines --pending')).out.match(/^\w{32}/gm) ?? []
  t.same(await listed(), hidden)
  t.match(await jangada('machine rm spare'), { code: 0 })
  t.match(await jangada(`machine rm ${approved} --force`), { code: 0 })
  for (const id of hidden.slice(2)) t.match(await jangada(`machine rm ${id}`), { code: 0 }, id)
  t.same(await listed(), [])
  const { items } = await store.range(admissions.range, 'local')
  t.same(
    items.map(({ key }) => key),
    [admissions.key(ids.n1)],
  )
})
