import t from 'tap'
import type { HostPressure } from '../../../src/base/machines/usage.ts'
import { initialOverloadState, updateOverload } from '../../../src/core/conditions/overloaded.ts'

const units = [
  { unit: 'idle.service', cpus: 0, memoryBytes: 2 ** 30, diskBytesPerSecond: 0 },
  { unit: 'db.service', cpus: 0.3, memoryBytes: 2 ** 20, diskBytesPerSecond: 2 ** 23 },
  { unit: 'web.service', cpus: 1.6, memoryBytes: 2 ** 21, diskBytesPerSecond: 0 },
]
const busy = { processor: 100, memory: 0, disk: 0 }

function conditionAfter(
  minutes: number,
  load: number,
  stalledPercent?: HostPressure['stalledPercent'],
) {
  let state = initialOverloadState([])
  for (let nowMs = 0; nowMs <= minutes * 60_000; nowMs += 10_000)
    state = updateOverload(
      state,
      { pressure: { load, cpus: 2, stalledPercent }, units },
      nowMs,
      'n1',
    )
  return state.condition
}

t.test('neither a busy machine nor a short peak is overload', async (t) => {
  t.equal(conditionAfter(60, 25, busy), undefined)
  t.equal(conditionAfter(1.5, 100, busy), undefined)
})

t.test('overload names the scarce resource, and the units that use it', async (t) => {
  const message =
    'n1 is overloaded: its processes wait for a processor, at a load of 50. ' +
    'These units used the most: web.service (1.6 cores), db.service (0.3 cores)'
  t.equal(conditionAfter(2, 50, busy)?.message, message)
  t.equal(conditionAfter(2, 50)?.message, message, 'without pressure stall information')
  t.match(conditionAfter(2, 3, { processor: 5, memory: 0, disk: 70 }), {
    reason: 'WaitsForDisk',
    message: /most: db.service \(8.0 MiB.s\)$/,
  })
  t.match(conditionAfter(2, 50, { processor: 5, memory: 30, disk: 70 }), {
    reason: 'WaitsForMemory',
    message: /most: idle.service \(1024.0 MiB\), web/,
  })
})
