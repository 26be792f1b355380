import t from 'tap'
import type { OfflineAccess } from '../../../src/tools/cli/environment.ts'
import { makeTestCluster } from './fixture.ts'

t.test('a recovery tells the operator to rotate the CA before other machines start', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const kept = { clusterId: 'c', revision: 1, index: 9, term: 1, keys: 1, userKeys: 0, units: 0 }
  const plan = {
    stateDirectory: '/s',
    log: 'wal',
    kept: { ...kept, newestEventMs: 0 },
    member: 1,
    newMember: 2,
    commit: 9,
    last: 9,
    others: [],
  }
  const offline = async () => ({ recover: async () => plan }) as unknown as OfflineAccess
  const { code, out } = await jangada('cluster recover --yes', { offline })
  t.equal(code, 0)
  t.match(
    out,
    /next: systemctl start jangada; then jangada cluster ca rotate --force; then start the other/,
  )
})
