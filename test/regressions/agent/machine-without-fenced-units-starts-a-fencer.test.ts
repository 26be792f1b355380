/**
 * The fencer is a separate process that kills units with `Fencing=stop` on a partitioned machine. A machine whose
 * heartbeats were not acknowledged for two seconds started a fencer, although none of its units uses fencing. The
 * fencer was not needed, and it kept running after `jangada.service` had stopped.
 */
import t from 'tap'
import { AgentFixture } from '../../node/agent/fixture.ts'

const countFencerRequests = (fixture: AgentFixture): (() => number) => {
  let requestCount = 0
  const { fencer } = fixture
  const connect = fencer.connect.bind(fencer)
  fencer.connect = (clock, untilRunning) => {
    const connection = connect(clock, untilRunning)
    return {
      ...connection,
      send: (request) => {
        requestCount += 1
        return connection.send(request)
      },
    }
  }
  return () => requestCount
}

t.test(
  'a machine without fenced units starts no fencer when its heartbeats are not acknowledged',
  async (t) => {
    const fixture = new AgentFixture()
    const requestCount = countFencerRequests(fixture)
    fixture.agent = fixture.makeAgent()
    fixture.place('web.service', ['ExecStart=/usr/bin/docker run --init busybox:jangada'])
    fixture.agent.start()
    await fixture.untilState('web.service', 'active/running')
    fixture.respondToHeartbeat = () => Promise.reject(new Error('no voter answers'))
    await fixture.time.runFor(10_000)
    t.equal(requestCount(), 0, 'no fencer was started')
    t.equal(fixture.stateText('web.service'), 'active/running')
  },
)
