import t from 'tap'
import { machines } from '../../../src/core/records/keyspace.ts'
import { readRecord } from '../../../src/node/cluster-state/record-access.ts'
import { MachinePower, type MachinePowerOptions } from '../../../src/node/power/machine-power.ts'
import { clock, ids, machine, makeNode, silentLog } from '../api/fixture.ts'

t.test('a failed shutdown is reported, and does not affect the next power-off', async (t) => {
  const { store } = await makeNode()
  const machineId = Object.values(ids)[1]!
  store.put(machine(machineId, 'spare'))
  const record = (await readRecord(store, machines, machineId))!.value
  const { bootId } = record
  const order = (sinceMs: number): void => {
    const power = { state: 'off', cause: 'idle', sinceMs, bootId } as const
    store.put(machines.put({ ...record, power }, machineId))
  }
  let failure = Promise.withResolvers<void>()
  const options = {
    ...{ machineId, clock, signal: new AbortController().signal },
    log: { ...silentLog, warn: () => failure.resolve() },
    host: { facts: async () => ({ bootId }) },
    power: { powerOff: () => Promise.reject(new Error('systemctl ended with 1')) },
    core: () => ({ store }),
    agent: () => ({ stopUnits() {}, startUnits() {}, busyUnits: () => [] }),
  } as unknown as MachinePowerOptions
  const { calls } = new MachinePower(options).methods()
  const request = calls.get('power.shut-down') as () => Promise<unknown>

  order(1)
  await request()
  await failure.promise
  failure = Promise.withResolvers()
  order(2)
  t.same(await request(), { problem: '' })
  await failure.promise
  t.match(await request(), { problem: /systemctl ended with 1/ })
})
