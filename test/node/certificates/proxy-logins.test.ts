import t from 'tap'
import { ProxyLogins } from '../../../src/node/certificates/proxy-logins.ts'
import { silentLog } from '../agent/fixture.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SeededRandom } from '../../support/random.ts'
import { containerWith, hostRecordsOf } from '../../support/site-routes.ts'

t.test('a login that cannot be fetched keeps its users, and holds up no other', async (t) => {
  const time = new SimulatedTime(new SeededRandom(1))
  const names = ['a.test', 'b.test', 'c.test']
  const lines = names.map((host) => `${host}:80,login=staff`)
  const records = hostRecordsOf([containerWith(1, lines)])
  let loginsVersion = 'old'
  let failing: string[] = []
  let shown: unknown
  const logins = new ProxyLogins({
    async fetchLogin({ host }) {
      if (failing.includes(host)) throw new Error('refused')
      return { users: [loginsVersion] }
    },
    clock: new SimulatedClock(time, new SeededRandom(1)),
    log: silentLog,
    signal: new AbortController().signal,
    onChange() {
      shown = names.flatMap((host) => logins.usersOf(host, 'staff'))
    },
  })
  logins.setHosts(records.map((each) => ({ ...each, loginsVersion })))
  await time.runFor(5000)
  loginsVersion = 'new'
  failing = ['a.test', 'b.test']
  logins.setHosts(records.map((each) => ({ ...each, loginsVersion })))
  await time.runFor(5000)
  t.same(shown, ['old', 'old', 'new'])
  failing = ['a.test']
  await time.runFor(5000)
  t.same(shown, ['old', 'new', 'new'])
})
