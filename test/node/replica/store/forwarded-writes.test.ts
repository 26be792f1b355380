/**
 * Checks the result of a write that is forwarded to the leader, when the leader's response is very large or an error.
 */
import { Packr } from 'msgpackr/pack'
import t from 'tap'
import { memberId } from '../../../../src/base/ids.ts'
import { proposeCall } from '../../../../src/node/replica/store/calls.ts'
import { storeHandlers } from '../../../../src/node/replica/store/service.ts'
import { callsTo } from '../../../support/calls.ts'
import { SeededRandom } from '../../../support/random.ts'
import { encodeCommand } from '../../../../src/core/store/command-codec.ts'
import type { Operation } from '../../../../src/core/store/types.ts'
import { maxKeyLength, maxOperationsPerTransaction } from '../../../../src/core/store/types.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { Member } from '../../../../src/node/replica/member/member.ts'
import { MemberStore } from '../../../../src/node/replica/store/member-store.ts'
import { RemoteStore } from '../../../../src/node/replica/store/remote-store.ts'
import type { PeerConnections } from '../../../../src/node/wire/peer-connections.ts'
import { maxFrameBytes } from '../../../../src/node/wire/frames.ts'
import { get, TestStore, put, transaction } from '../../../core/store/fixture.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { seededEntropy } from '../../../sim/ports/entropy.ts'

const nothing = { compare: [], then: [], otherwise: [] }

function fixture() {
  const time = new SimulatedTime(new SeededRandom(1))
  const clock = new SimulatedClock(time, new SeededRandom(2))
  const entropy = seededEntropy(new SeededRandom(3))
  return { time, clock, entropy }
}

t.test('the largest transaction response fits into a frame', async (t) => {
  const packr = new Packr({ useRecords: false })
  const bytesOf = (testStore: TestStore): number => {
    const gets = Array.from({ length: maxOperationsPerTransaction }, () => get('\0', '\uffff'))
    return packr.pack([1, testStore.apply(transaction(gets)).result]).length
  }
  const small = new TestStore()
  for (let from = 0; from < 100; from += 1) {
    small.write(...Array.from({ length: 512 }, (_, i): Operation => put(`${from}.${i}`, '')))
  }
  t.ok(bytesOf(small) < maxFrameBytes, 'a response with many short keys fits')
  // A byte beyond ASCII takes two bytes in a frame.
  const long = new TestStore()
  for (let n = 0; n < 1000; n += 1) {
    long.write(put('\xff'.repeat(maxKeyLength - 4) + String(n).padStart(4, '0'), ''))
  }
  t.ok(bytesOf(long) < maxFrameBytes, 'a response with the longest keys fits')
})

t.test(
  'a write that fails on the leader without an error code has an unknown outcome',
  async (t) => {
    const { clock } = fixture()
    const ask = (error: Error): Promise<unknown> => {
      const proposeHere = async (): Promise<never> => {
        throw error
      }
      const own = { proposeHere } as unknown as MemberStore
      const command = encodeCommand(transaction([put('a')]))
      const handlers = storeHandlers({
        requireStore: () => own,
        clock,
        isRestrictedWorker: () => false,
      })
      return callsTo(handlers).call(proposeCall, { command })
    }
    await t.rejects(ask(new Error('a bug in Jangada')), { code: 'JGD_OUTCOME_UNKNOWN' })
    await t.rejects(ask(new JangadaError('JGD_NOT_LEADER', 'not here')), { code: 'JGD_NOT_LEADER' })
  },
)

t.test('the outcome is unknown if the leader reports only an internal error', async (t) => {
  const { clock, entropy } = fixture()
  const machine = 'b'.repeat(32)
  const call = async (): Promise<never> => {
    throw new JangadaError('JGD_INTERNAL', 'no response')
  }
  const connections = { callStreamTo: async () => ({ call }) } as unknown as PeerConnections
  const remote = new RemoteStore({ connections, clock, entropy, peers: () => [machine] })
  await t.rejects(remote.transact(nothing), { code: 'JGD_OUTCOME_UNKNOWN' }, 'on a worker')
  await t.rejects(
    remote.range({ key: 'a' }, 'local'),
    { code: 'JGD_INTERNAL' },
    'a read keeps the original error',
  )

  const leadership = { role: 'follower', term: 1, leader: memberId(2) }
  const member = { id: memberId(1), leadership } as unknown as Member
  const own = new MemberStore({
    member,
    connections,
    clock,
    entropy,
    leaderLeases: () => undefined,
  })
  own.machineOf = () => machine
  await t.rejects(own.transact(nothing), { code: 'JGD_OUTCOME_UNKNOWN' }, 'on a member')
})
