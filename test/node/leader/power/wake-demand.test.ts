import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import type { ObstacleCounts } from '../../../../src/core/placement/decisions.ts'
import { listUnits } from '../../../../src/node/cluster-state/units.ts'
import { wakeDemand } from '../../../../src/node/leader/power/wake-demand.ts'
import { makeNode, unitFile } from '../../api/fixture.ts'

t.test('`wakeDemand` changes only when the waiting units or the machines change', async (t) => {
  const { ask, store } = await makeNode()
  for (const name of ['a', 'b']) await ask('PUT', `/v1/units/${name}.service`, { file: unitFile() })
  await ask('PUT', '/v1/units/all.service', {
    file: unitFile('busybox true', '[X-Fleet]\nGlobal=true\n'),
  })
  const stored = new Map((await listUnits(store)).map((each) => [each.value.name, each]))
  const demand = (waiting: Record<string, ObstacleCounts>, modRevision = 1) => {
    const unplaced = Object.entries(waiting).map(
      ([name, counts]) => [unitName(`${name}.service`), counts] as const,
    )
    return wakeDemand(new Map(unplaced), stored, [{ modRevision }])
  }
  t.equal(demand({ all: {}, a: { oldCopy: 1 } }), undefined)
  t.equal(demand({ a: { memoryBytes: 1 } }), demand({ a: { memoryBytes: 2 }, all: {} }))
  t.not(demand({ a: {} }), demand({ b: {} }))
  t.not(demand({ a: {} }), demand({ a: {} }, 2))
})
