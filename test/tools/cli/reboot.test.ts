import t from 'tap'
import { reboots } from '../../../src/core/records/keyspace.ts'
import { ids } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

t.test('a reboot needs machines or --all, and says where it has stopped', async (t) => {
  const { jangada, node } = await makeTestCluster(t)
  t.match(await jangada('machine reboot'), { code: 0, out: /^no reboot yet/ })
  t.match(await jangada('machine reboot n1 --all'), { code: 2 })
  t.match(await jangada('machine reboot n9'), { code: 1, err: /no machine n9/ })
  t.match(await jangada('machine reboot --all --no-block'), { code: 0, out: /continues/ })
  t.match(await jangada('machine reboot n1'), { code: 1, err: /in progress/ })

  const record = reboots.read(node.store.store.get(reboots.key('current'))!)!.value
  const failure = { state: 'failed', reason: 'n1 does not answer', machine: ids.n1 } as const
  node.store.put(reboots.put({ ...record, ...failure }, 'current'))
  t.match(await jangada('machine reboot'), { code: 1, out: /n1 does not answer\nnext: .*--resume/ })
  t.match(await jangada('machine reboot --resume --no-block'), { code: 0, out: /continues/ })
  t.match(await jangada('machine reboot --cancel --no-block'), { code: 0 })
})
