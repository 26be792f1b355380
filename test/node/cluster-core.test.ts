import t from 'tap'
import { toHex, utf8 } from '../../src/base/encoding/bytes.ts'
import { machineId } from '../../src/base/ids.ts'
import { SeededRandom } from '../support/random.ts'
import { members } from '../../src/core/records/keyspace.ts'
import { maxOperationsPerTransaction, maxValueBytes } from '../../src/core/store/types.ts'
import { ClusterCore, type LeaderParts } from '../../src/node/cluster-core.ts'
import { createCluster } from '../../src/node/enrol/init.ts'
import { createFirstMember } from '../../src/node/replica/local-replica.ts'
import { networkNotifier } from '../../src/platform/notifier.ts'
import { SimulatedCa } from '../sim/ports/acme.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'
import { simulatedCrypto } from '../sim/ports/crypto.ts'
import { SimulatedDisk } from '../sim/ports/disk/disk.ts'
import { seededEntropy } from '../sim/ports/entropy.ts'
import { SimulatedNetwork } from '../sim/ports/network/network.ts'
import { fixedAddress, noBroadcasts, noMetrics, logTo } from '../sim/ports/logs-and-metrics.ts'
import { SimulatedStreams, SimulatedEndpoints } from '../sim/ports/network/streams.ts'

const id = machineId('0'.repeat(31) + '1')
const host = '10.0.0.1'
const listen = { host, port: 7382 }
const settings = { voters: 3, admission: 'sticky', status: 'full', featureLevel: 1 } as const
const unused = () => Promise.reject(new Error('this test switches no machine on or off'))
const machinePower = { prepare: unused, requestShutdown: unused }
const createController = () => ({ start: () => undefined })
/** This test has no jobs, autoscalers or registry. */
const leaderParts = {
  jobs: { createController, mayMove: () => true, heldBackUnits: () => [] },
  autoscaling: { createController },
  power: { machinePower, sendWakeOnLanFrom: unused, askBmc: unused },
  resolveImage: unused,
} as unknown as LeaderParts

/** One machine with a new cluster on its disk, and a function that starts its process. */
async function oneMachine(onFatal: (reason: string) => void) {
  const random = new SeededRandom(7)
  const time = new SimulatedTime(random.fork())
  const endpoints = new SimulatedEndpoints(new SimulatedNetwork(time, random.fork()))
  const entropy = seededEntropy(random.fork())
  const crypto = simulatedCrypto(random.fork())
  const disk = new SimulatedDisk(random.fork(), { after: (ms, fire) => time.after(ms, fire) })
  const newClock = (): SimulatedClock => new SimulatedClock(time, random.fork())
  const facts = { name: 'n1', uuid: '', macs: [], address: host }
  const deps = { crypto, clock: newClock(), entropy }
  const creating = createCluster(deps, { machineId: id, facts, settings })
  const cluster = await time.runUntilSettled(creating, 1000)
  const incarnation = toHex(entropy.bytes(16))
  const first = { v: 1, memberId: 1, machineId: id, address: `${host}:7382`, incarnation } as const
  const operations = [...cluster.operations, members.put({ ...first, addedMs: 0 }, '1')]
  const log = createFirstMember(disk.mount(), cluster.clusterId, incarnation, operations)
  await time.runUntilSettled(log, 1000)
  const boot = async (): Promise<ClusterCore> => {
    const clock = newClock()
    const keyStatusOf: ClusterCore['keyStatusOf'] = (peer) => core.keyStatusOf(peer)
    const core: ClusterCore = new ClusterCore({
      acme: new SimulatedCa().connect(clock),
      notifier: networkNotifier(),
      webPort: 7380,
      clusterId: cluster.clusterId,
      roleCeiling: 'voter',
      machineId: id,
      bootId: '',
      key: await crypto.importKey(cluster.files.privateKeyPem),
      listen,
      address: fixedAddress(host),
      onAddressChange: () => undefined,
      peers: [],
      disk: disk.mount(),
      streams: new SimulatedStreams(endpoints, {
        host,
        clock,
        identity: cluster.files,
        keyStatusOf,
      }),
      broadcasts: noBroadcasts,
      clock,
      entropy,
      crypto,
      log: logTo(() => undefined),
      metrics: noMetrics,
      onFatal,
    })
    await core.start(leaderParts)
    return core
  }
  return { time, boot }
}

t.test(
  'a single machine becomes leader, serves writes and reads, and survives a restart',
  async (t) => {
    const { time, boot } = await oneMachine((reason) => t.fail(reason))
    const settle = <T>(promise: Promise<T>): Promise<T> => time.runUntilSettled(promise, 5000)
    const core = await settle(boot())
    const then = [{ kind: 'put', key: 'k', value: utf8('v') }] as const
    const write = await settle(core.store.transact({ compare: [], then, otherwise: [] }))
    t.equal(write.succeeded, true)
    const read = await settle(core.store.range({ key: 'k' }, 'linearizable'))
    t.equal(read.items.length, 1)
    t.match(await core.store.view(), { role: 'leader', hasQuorum: true, memberId: 1 })
    await settle(core.stop())
    const restarted = await settle(boot())
    const reread = await settle(restarted.store.range({ key: 'k' }, 'linearizable'))
    t.equal(reread.items[0]?.modRevision, read.items[0]?.modRevision)
    await settle(restarted.stop())
  },
)

t.test('a command that no member could apply never enters the log', async (t) => {
  const { time, boot } = await oneMachine((reason) => t.fail(reason))
  const settle = <T>(promise: Promise<T>): Promise<T> => time.runUntilSettled(promise, 5000)
  const core = await settle(boot())
  await settle(core.store.range({ key: 'k' }, 'linearizable'))
  const term = core.memberStore!.member.leadership.term
  const put = (key: string, bytes: number) =>
    ({ kind: 'put', key, value: new Uint8Array(bytes) }) as const
  const compare = {
    target: 'value',
    key: 'k',
    is: '=',
    to: new Uint8Array(maxValueBytes + 1),
  } as const
  const tooMany = Array.from({ length: maxOperationsPerTransaction + 1 }, (_, at) =>
    put(`k${at}`, 1),
  )
  for (const guarded of [{}, { term }]) {
    const refused = (transaction: object): Promise<unknown> =>
      settle(
        t.rejects(
          core.store.transact({ compare: [], then: [], otherwise: [], ...guarded, ...transaction }),
          { code: 'JGD_BAD_REQUEST' },
        ),
      )
    await refused({ then: [put('k', maxValueBytes + 1)] })
    await refused({ compare: [compare] })
    await refused({ then: tooMany })
    await refused({ then: [put('k', maxValueBytes), put('l', maxValueBytes)] })
  }
  const then = [put('k', maxValueBytes)]
  t.match(await settle(core.store.transact({ compare: [], then, otherwise: [] })), {
    succeeded: true,
  })
  await settle(core.stop())
})
