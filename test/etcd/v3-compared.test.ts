import t from 'tap'
import { compareWithEtcd } from './compare.ts'

t.setTimeout(300_000)

t.test('etcdctl 3 and the JSON gateway answer as etcd does', (t) =>
  compareWithEtcd(t, {
    heading: 'v3',
    prelude: '',
    commands: ['curl -s 127.0.0.1:2379/version', 'curl -s 127.0.0.1:4001/health'],
    normalize: (output) => output,
  }),
)
