/** Nothing deleted the record of a removed machine, so a lab that replaces its machines grew for ever. */
import t from 'tap'
import { admissions, machines } from '../../src/core/records/keyspace.ts'
import { listRecords } from '../../src/node/cluster-state/follow.ts'
import { leftMachinesMax } from '../../src/node/cluster-state/left-machines.ts'
import { startWithOneVoter, timeoutMs, write } from '../sim/helpers/cluster-helpers.ts'

t.test('only the newest removed machines stay, and those that may still matter', async (t) => {
  const cluster = await startWithOneVoter(2)
  const [model] = cluster.records.machines.values
  // The oldest has the highest id, so that the order of the keys is not that of the removals.
  const ids = Array.from({ length: leftMachinesMax + 3 }, (_, at) =>
    (0xffff - at).toString(16).padStart(32, '0'),
  )
  for (const id of ids) {
    const record = { ...model!, id, name: `m-${id}`, status: 'left', silent: true } as const
    await write(cluster, machines.put(record, id))
  }
  const [joining = '', ...rest] = ids
  const reading = listRecords(cluster.leader!.store, admissions, 'local')
  const [admission] = await cluster.time.runUntilSettled(reading, timeoutMs)
  const newKey = { ...admission!.value, machineId: joining, keyHash: 'a'.repeat(64) }
  await write(cluster, admissions.put(newKey, joining))

  await cluster.runFor(65_000)
  const expected = [joining, ...rest.slice(2)].toSorted()
  for (const { process } of cluster.machines) {
    const left = process!.core!.machines.values.filter(({ status }) => status === 'left')
    t.same(left.map(({ id }) => id).toSorted(), expected)
    t.equal(process!.core!.machines.readyCount, 2)
  }
})
