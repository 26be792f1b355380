import t from 'tap'
import { volumeFactsOf } from '../../../src/core/volumes/copies.ts'
import { volumeSamples } from '../../../src/node/metrics/volumes.ts'
import { copy, records, set } from '../../core/volumes/sample-records.ts'

t.test('each copy has its age, each pool its usage, and no series names a volume', async (t) => {
  const sets = [{ ...set, standbys: ['b', 'c'], policy: { ...set.policy, copies: 3 } }]
  const reports = [{ ...copy('b', 2500), pool: { usedBytes: 1, freeBytes: 9 } }]
  const labels = { set: 's', unit: 'db.service' }
  t.strictSame(volumeSamples(volumeFactsOf({ ...records, sets, reports })), [
    { name: 'jangada_volume_copies_missing', labels, value: 1 },
    { name: 'jangada_volume_copy_age_seconds', labels: { ...labels, standby: 'b' }, value: 2.5 },
    { name: 'jangada_pool_free_bytes', labels: { machine: 'b' }, value: 9 },
    { name: 'jangada_pool_used_bytes', labels: { machine: 'b' }, value: 1 },
  ])
})
