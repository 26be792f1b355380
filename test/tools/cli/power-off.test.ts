import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { machine } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

const n4 = machineId('4'.repeat(32))
const power = { state: 'off', cause: 'operator', sinceMs: 1 } as const

t.test('power off waits until the machine is off, or says why it is not', async (t) => {
  const { node, jangada } = await makeTestCluster(t, {})
  const powerOffEndingIn = (changes: Parameters<typeof machine>[2]) => {
    node.store.put(machine(n4, 'n4'))
    return jangada('machine power off n4', {
      sleep: async () => node.store.put(machine(n4, 'n4', changes)),
    })
  }
  t.match(await powerOffEndingIn({}), {
    code: 1,
    err: /n4 is on\nnext: jangada events --machine n4/,
  })
  t.match(await powerOffEndingIn({ status: 'lost' }), {
    code: 1,
    err: /was lost before its shutdown/,
  })
  t.match(await powerOffEndingIn({ status: 'lost', power }), {
    code: 0,
    out: 'n4: shutting down\nn4 is off\n',
  })
  t.match((await jangada('machines')).out, /n4 +off\n/)
  const { out } = await jangada('status')
  t.match(out, /ready, 1 off\n/)
  t.notMatch(out, 'n4 is lost')

  node.store.put(machine(n4, 'n4', { power }))
  t.match((await jangada('machines')).out, /n4 +ready, switching off\n/)
})
