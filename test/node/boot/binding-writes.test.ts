import t from 'tap'
import { BindingWriter, replaceBindings } from '../../../src/node/boot/binding-writes.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { localStore } from './local-store.ts'
import { runLoopTurns } from './simulated-link.ts'

t.test('the first write is committed immediately, and later writes are batched', async (t) => {
  const timers: (() => void)[] = []
  const revisions: number[] = []
  const writer = new BindingWriter({
    store: localStore().access,
    clock: {
      ...systemClock(),
      after: (_delayMs, fire) => {
        timers.push(fire)
        return { cancel: () => {} }
      },
    },
    onWritten: ({ modRevision }) => revisions.push(modRevision),
    onKeyState: () => {},
  })
  const bind = (host: number): Promise<boolean> => {
    const machine = { mac: `52:54:00:00:00:${host}`, address: `10.77.0.${host}` }
    return writer.write(
      replaceBindings([], { v: 1, ...machine, subnet: '10.77.0.0/24', boundMs: 0, seenMs: 0 }),
    )
  }
  const first = bind(11)
  // Let the first transaction begin.
  await Promise.resolve()
  const second = bind(12)
  t.equal(await first, true)
  await runLoopTurns()
  const third = bind(13)
  for (const fire of timers) fire()
  t.same(await Promise.all([second, third]), [true, true])
  t.not(revisions[0], revisions[1])
  t.equal(revisions[1], revisions[2], 'the later writes share a transaction')
})
