import assert from 'node:assert/strict'
import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import type { Heartbeat } from '../../../src/node/replica/heartbeat-messages.ts'
import {
  HeartbeatDecoder,
  HeartbeatEncoder,
} from '../../../src/node/replica/repeated-heartbeats.ts'

const heartbeatAt = (sequence: number, news: Partial<Heartbeat> = {}): Heartbeat => ({
  position: { run: 'a', sequence },
  bootId: 'boot',
  memberId: 0,
  silentForMs: 0,
  wallMs: sequence * 250,
  ...news,
})

t.test(
  'a voter reads what was sent, with refusals, late answers and new connections',
  async (t) => {
    const random = new SeededRandom(1)
    const encoder = new HeartbeatEncoder()
    const decoder = new HeartbeatDecoder()
    const answers: (() => void)[] = []
    let connection = {}
    let memberId = 0
    let shortCount = 0
    for (let sequence = 1; sequence <= 2000; sequence += 1) {
      if (random.chance(0.05)) connection = {}
      if (random.chance(0.1)) memberId = random.integer(0, 2)
      const heartbeat = heartbeatAt(sequence, { memberId })
      const answer = Promise.withResolvers<void>()
      const bodies: unknown[] = []
      const call = (body: unknown) => {
        bodies.push(body)
        return answer.promise
      }
      encoder.send(connection, heartbeat, call).catch(() => undefined)
      if (Array.isArray(bodies[0])) shortCount += 1
      const isRefused = random.chance(0.1)
      if (!isRefused) assert.deepEqual(decoder.accept(connection, bodies[0]), heartbeat)
      answers.push(isRefused ? () => answer.reject(new Error('refused')) : answer.resolve)
      if (random.chance(0.9)) for (const each of answers.splice(0)) each()
      await Promise.resolve()
    }
    t.ok(shortCount > 1000, 'most heartbeats are short')
  },
)

t.test('an invalid repetition is refused, so that it cannot fail a relayed frame', async (t) => {
  const decoder = new HeartbeatDecoder()
  const connection = {}
  decoder.accept(connection, heartbeatAt(1))
  t.throws(() => decoder.accept({}, [2, 0]), { code: 'JGD_BAD_REQUEST' })
  for (const body of [[], [0, 0], [1.5, 0], ['2', 0], [2], [2, NaN], [2, '0']])
    t.throws(() => decoder.accept(connection, body), { code: 'JGD_BAD_REQUEST' })
})
