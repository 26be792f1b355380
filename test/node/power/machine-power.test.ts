import t from 'tap'
import { machines } from '../../../src/core/records/keyspace.ts'
import { readRecord } from '../../../src/node/cluster-state/record-access.ts'
import { MachinePower, type MachinePowerOptions } from '../../../src/node/power/machine-power.ts'
import { anyCall, callsTo } from '../../support/calls.ts'
import { clock, ids, machine, makeNode, silentLog } from '../api/fixture.ts'

t.test('a failed shutdown is reported, and does not affect the next power-off', async (t) => {
  const { store } = await makeNode()
  const machineId = Object.values(ids)[1]!
  store.put(machine(machineId, 'spare'))
  const record = (await readRecord(store, machines, machineId))!.value
  const { bootId } = record
  const recordPowerOff = ({ sinceMs }: { sinceMs: number }): void => {
    const power = { state: 'off', cause: 'idle', sinceMs, bootId } as const
    store.put(machines.put({ ...record, power }, machineId))
  }
  let warningLogged = Promise.withResolvers<void>()
  const options = {
    machineId,
    clock,
    signal: new AbortController().signal,
    log: { ...silentLog, warn: () => warningLogged.resolve() },
    host: { facts: async () => ({ bootId }) },
    power: { powerOff: () => Promise.reject(new Error('systemctl ended with 1')) },
    core: { store },
    agent: () => ({
      stopUnits() {},
      startUnits() {},
      unstoppedUnits: () => [],
      sendLastRounds() {},
      handOverAddresses() {},
    }),
  } as unknown as MachinePowerOptions
  const calls = callsTo(new MachinePower(options).handlers())
  const requestShutdown = () => calls.call(anyCall('power.shut-down'), {})

  recordPowerOff({ sinceMs: 1 })
  await requestShutdown()
  await warningLogged.promise
  warningLogged = Promise.withResolvers()
  recordPowerOff({ sinceMs: 2 })
  t.same(
    await requestShutdown(),
    { problem: '' },
    'the earlier failure is not reported for the new power-off',
  )
  await warningLogged.promise
  t.match(await requestShutdown(), { problem: /systemctl ended with 1/ })
})
