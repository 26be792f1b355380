import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { Discovery } from '../../../src/node/wire/discovery.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { silentLog } from '../api/fixture.ts'

const clusterId = 'c'.repeat(32)
const search = `jangada-call 1 ${clusterId} ${'b'.repeat(32)}`

t.test('search messages cause one connection to an address, and 16 in all', async (t) => {
  const connected: string[] = []
  const stop = new AbortController()
  let receive = (_message: Uint8Array, _from: string): void => undefined
  const running = new Discovery({
    broadcasts: {
      open: async (_port, onMessage) => {
        receive = onMessage
        return { send: () => undefined, close: () => undefined }
      },
    },
    port: 7382,
    clusterId,
    machineId: 'a'.repeat(32),
    isMember: () => true,
    msWithoutContact: () => 0,
    connect: (host) => new Promise(() => connected.push(host)),
    clock: systemClock(),
    entropy: { integer: () => 0 } as never,
    log: silentLog,
  }).run(stop.signal)
  receive(utf8(search.padEnd(65_000)), '192.0.2.200')
  for (let host = 0; host < 100; host += 1) receive(utf8(search), `192.0.2.${host >> 1}`)
  t.same(
    connected,
    Array.from({ length: 16 }, (_, host) => `192.0.2.${host}`),
  )
  stop.abort()
  await running
})

t.test('the search continues after the port was taken, and after a failed broadcast', async (t) => {
  const stop = new AbortController()
  const steps: string[] = []
  const failOnce = (step: string): void => {
    const isFirst = !steps.includes(step)
    steps.push(step)
    if (isFirst) throw new Error(`cannot ${step}`)
  }
  const send = (): void => {
    failOnce('send')
    stop.abort()
  }
  const clock = systemClock()
  await new Discovery({
    broadcasts: {
      open: async () => {
        failOnce('open')
        return { send, close: () => void steps.push('close') }
      },
    },
    port: 7382,
    clusterId,
    machineId: 'a'.repeat(32),
    isMember: () => true,
    msWithoutContact: () => Infinity,
    connect: async () => '',
    clock: { ...clock, after: (_ms, fire) => clock.after(1, fire) },
    entropy: { integer: () => 0 } as never,
    log: silentLog,
  }).run(stop.signal)
  t.same(steps, ['open', 'open', 'send', 'close', 'open', 'send', 'close'])
})
