/** The leader records the conditions (problems such as a hanging engine) that machines report in heartbeats. */
import t, { type Test } from 'tap'
import { term } from '../../../../src/base/ids.ts'
import { clusterSettings, events, machines } from '../../../../src/core/records/keyspace.ts'
import type { ConditionRecord } from '../../../../src/core/records/schemas/machine.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import { MachineConditions } from '../../../../src/node/leader/liveness/machine-conditions.ts'
import type { RelayedHeartbeat } from '../../../../src/node/replica/heartbeat-messages.ts'
import { ids, machine, makeNode } from '../../api/fixture.ts'

t.test('conditions are still recorded after a write conflict', async (t) => {
  const node = await makeNode()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const { store } = node
  store.put(machine(ids.n1, 'n1'))
  let races = 1
  const transact: typeof store.transact = (transaction) => {
    if (races > 0) {
      races -= 1
      store.put(machine(ids.n1, 'n1', { version: '0.2.0' }))
      // Then write another record, so that the store's revision is higher than the machine record's.
      const settings = store.store.get(clusterSettings.key('cluster'))
      const known = settings && clusterSettings.read(settings)
      if (known !== undefined) store.put(clusterSettings.put(known.value, 'cluster'))
    }
    return store.transact(transaction)
  }
  const racingStore = { range: store.range, watch: store.watch, transact }
  const context = { ...node.context, store: racingStore } as unknown as ControllerContext
  const conditions = new MachineConditions(context, {
    signal: stop.signal,
    term: term(1),
    electedMs: 0,
  })
  conditions.start()
  const engineNotReady = {
    type: 'EngineReady',
    status: false,
    reason: 'EngineUnresponsive',
    message: 'm',
  } as const
  const heartbeat = {
    bootId: 'boot',
    memberId: 1,
    silentForMs: 0,
    position: { run: 'r', sequence: 1 },
    reports: [],
    conditions: [engineNotReady],
  }
  const relayed: RelayedHeartbeat = { machine: ids.n1, ageMs: 0, heartbeat }
  const recorded = (): unknown => {
    const item = store.store.get(machines.key(ids.n1))
    return item && machines.read(item)?.value.conditions
  }
  let heartbeats = 0
  for (; heartbeats < 10_000 && recorded() === undefined; heartbeats += 1) {
    conditions.receive(relayed)
    await new Promise(setImmediate)
  }
  t.equal(races, 0)
  t.match(recorded(), [{ type: 'EngineReady', status: false }])
})

/** Starts the leader's condition controller in a cluster whose only machine is n1. */
async function startWithOneMachine(t: Test) {
  const { store, context } = await makeNode()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  store.put(machine(ids.n1, 'n1'))
  const leaderTerm = { signal: stop.signal, term: term(1), electedMs: 0 }
  const conditions = new MachineConditions(context as unknown as ControllerContext, leaderTerm)
  conditions.start()
  return { store, conditions }
}

t.test('the message of a condition may change while the condition lasts', async (t) => {
  const { store, conditions } = await startWithOneMachine(t)
  const recorded = (): ConditionRecord | undefined => {
    const item = store.store.get(machines.key(ids.n1))
    return item && machines.read(item)?.value.conditions?.[0]
  }
  const report = async (message: string): Promise<ConditionRecord | undefined> => {
    const type = 'NameServersOutdated'
    const condition = { type, status: true, reason: 'NameServersChanged', message } as const
    const heartbeat = {
      position: { run: 'r', sequence: 1 },
      bootId: 'boot',
      memberId: 1,
      silentForMs: 0,
      reports: [],
    }
    for (let beats = 0; beats < 1000 && recorded()?.message !== message; beats += 1) {
      conditions.receive({
        machine: ids.n1,
        ageMs: 0,
        heartbeat: { ...heartbeat, conditions: [condition] },
      })
      await new Promise((resolve) => setTimeout(resolve, 1))
    }
    return recorded()
  }
  const first = await report('restart a.service')
  t.match(first, { message: 'restart a.service' })
  t.same(await report('restart b.service'), { ...first, message: 'restart b.service' })
  const { items } = await store.range(events.range, 'local')
  const kinds = items.map((item) => events.read(item)?.value.kind)
  t.equal(kinds.filter((kind) => kind === 'machine.condition').length, 1, 'no second event')
})

t.test('a machine that reports new conditions all the time does not fill the store', async (t) => {
  const { store, conditions } = await startWithOneMachine(t)
  const first = store.store.revision
  const heartbeat = {
    position: { run: 'r', sequence: 1 },
    bootId: 'boot',
    memberId: 1,
    silentForMs: 0,
    reports: [],
  }
  const heartbeats = 300
  for (let beat = 0; beat < heartbeats; beat += 1) {
    const condition = {
      type: 'MountMissing',
      status: true,
      reason: `r${beat}`,
      message: 'm',
    } as const
    const relayed = {
      machine: ids.n1,
      ageMs: 0,
      heartbeat: { ...heartbeat, conditions: [condition] },
    }
    conditions.receive(relayed)
    await new Promise((resolve) => setTimeout(resolve, 2))
  }
  const writes = store.store.revision - first
  t.ok(writes > 10 && writes < heartbeats / 3, `${writes} writes after ${heartbeats} heartbeats`)
})
