import t from 'tap'
import { applyBootStep } from '../../../../src/core/netboot/boots/boot.ts'
import { parseMac } from '../../../../src/core/netboot/hardware.ts'
import { bootsCall, type BootsOfNode } from '../../../../src/node/boot/boots-call.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { answering, clock, ids, machine, makeNode } from '../fixture.ts'

t.test('a slow boot node does not skew the timestamps from another boot node', async (t) => {
  const mac = parseMac('52:54:00:00:00:04')!
  const beganMs = 1_000_000
  const boot = applyBootStep(undefined, mac, { kind: 'discover', client: 'pxe' }, beganMs)
  let nowMs = beganMs + 5000
  let answerSlowly = (): void => undefined
  const slowResponse = new Promise<void>((resolve) => {
    answerSlowly = resolve
  })
  const { ask, store } = await makeNode({
    clock: { ...clock, wallMs: () => nowMs },
    answers: [
      answering(bootsCall, async (id) => {
        if (id === ids.n2) return { wallMs: nowMs + 7, boots: [boot] } as BootsOfNode
        await slowResponse
        nowMs += 900
        return { wallMs: nowMs, boots: [] }
      }),
    ],
  })
  store.put(
    machine(ids.n1, 'n1'),
    machine(ids.n2, 'n2', { bootAddresses: ['10.77.0.2'] }),
    machine(ids.n3, 'n3', { bootAddresses: ['10.77.0.3'] }),
  )
  setImmediate(answerSlowly)
  const { value } = await ask('GET', '/v1/boots')
  t.equal(value.boots[0].stages[0].beganMs, beganMs)
})

t.test('a boot is found, with its own times, if its only boot node takes 3 s', async (t) => {
  const mac = parseMac('52:54:00:00:00:04')!
  const beganMs = 1_000_000
  const boots = [applyBootStep(undefined, mac, { kind: 'discover', client: 'pxe' }, beganMs)]
  let nowMs = beganMs
  const after: typeof clock.after = (ms, fire) => clock.after(ms < 3000 ? 0 : 60_000, fire)
  const { ask, store } = await makeNode({
    clock: { ...clock, after, wallMs: () => nowMs },
    answers: [
      answering(bootsCall, async (id) => {
        if (id !== ids.n2) return { wallMs: nowMs, boots: [] }
        await sleep(clock, 20)
        nowMs += 3000
        return { wallMs: beganMs, boots } as BootsOfNode
      }),
    ],
  })
  store.put(machine(ids.n2, 'n2', { bootAddresses: ['10.77.0.2'] }))
  const { value } = await ask('GET', `/v1/boots?machine=${mac}`)
  t.match(value, { boots: [{ stages: [{ beganMs }] }] })
})
