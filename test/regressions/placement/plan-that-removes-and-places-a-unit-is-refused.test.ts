import t from 'tap'
import { machineId, unitName } from '../../../src/base/ids.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import { defaultPlacementRules } from '../../../src/base/units/placement-rules.ts'
import { noNeeds } from '../../../src/base/units/resources.ts'
import type { SchedulerUnit } from '../../../src/core/placement/types.ts'
import { faultOfTransaction } from '../../../src/core/store/check.ts'
import { decisionChunks } from '../../../src/node/leader/placement/plan-chunks.ts'

const unit = (name: string, machineOf: readonly string[]): SchedulerUnit => ({
  name: unitName(name),
  wanted: true,
  rules: { ...defaultPlacementRules, machineOf },
  needs: noNeeds,
})

/**
 * The cluster has one machine. The file of a running unit is changed so that it follows (`MachineOf=`) a unit
 * that is only now being started. The plan removes the unit and places it again on the same machine. Both
 * changes were in one transaction, which the store refused again and again. No unit was placed any more.
 */
t.test('a plan that removes a unit and places it on the same machine can be committed', (t) => {
  const machine = machineId('a'.repeat(32))
  const follower = unit('a.service', ['b.service'])
  const { decisions } = plan({
    machines: [
      {
        id: machine,
        metadata: {},
        status: 'ready',
        drain: 'none',
        architecture: 'amd64',
        capacity: { memoryBytes: 0, nanoCpus: 0 },
      },
    ],
    units: [follower, unit('b.service', [])],
    placements: [{ unit: follower.name, machine }],
  })
  t.same(
    decisions.map(({ kind, unit: name }) => `${kind} ${name}`),
    ['unplace a.service', 'place b.service', 'place a.service'],
  )
  const chunks = [...decisionChunks(decisions)]
  t.same(chunks.flat(), decisions, 'the chunks contain all decisions, in order')
  for (const chunk of chunks) {
    const then = chunk.map(({ kind, unit: name }) =>
      kind === 'unplace'
        ? ({ kind: 'delete', key: name } as const)
        : ({ kind: 'put', key: name, value: new Uint8Array(0) } as const),
    )
    t.equal(faultOfTransaction({ compare: [], then, otherwise: [] }), undefined)
  }
  t.end()
})
