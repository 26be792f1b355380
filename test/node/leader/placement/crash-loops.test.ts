/** What the leader does with the placement and the reserved capacity of a unit that is in a crash loop. */
import t from 'tap'
import { crashes, leavingUnits, placements, states } from '../../../../src/core/records/keyspace.ts'
import type { RecordKind } from '../../../../src/core/records/record.ts'
import type { PlacementRecord } from '../../../../src/core/records/schemas/unit.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import {
  CrashLoops,
  type OtherPlacements,
} from '../../../../src/node/leader/placement/crash-loops.ts'
import type { UnitReport } from '../../../../src/node/replica/report-messages.ts'
import { runs } from '../../../support/unit-state.ts'
import { ids, makeNode, placement, putUnitState } from '../../api/fixture.ts'

const loop = { run: runs.restarting, crashLoop: 'run' } as const

/** A leader that receives crash-loop reports for units on n1. */
async function startLeader(otherPlacements: OtherPlacements = () => []) {
  const node = await makeNode()
  const read = async <T, Parts extends readonly string[]>(
    kind: RecordKind<T, Parts>,
    ...parts: Parts
  ): Promise<T | undefined> => {
    const { items } = await node.store.range({ key: kind.key(...parts) }, 'local')
    return items[0] && kind.read(items[0])?.value
  }
  const { term } = node.store.leadership
  const leaderTerm = { term, electedMs: 0, signal: new AbortController().signal }
  const context = node.context as unknown as ControllerContext
  const loops = new CrashLoops(context, leaderTerm, otherPlacements)
  const place = (unit: string, changes: Partial<PlacementRecord> = {}): void =>
    node.store.put(placement(unit, ids.n1, changes))
  /**
   * Resolves when the leader has handled all reports. An extra report, for `last.service`, marks the end: reports are
   * handled in order, so the leader is done when it has removed that unit's placement.
   */
  const report = async (...units: readonly string[]): Promise<void> => {
    place('last.service')
    const reports: UnitReport[] = []
    for (const unit of [...units, 'last.service']) {
      node.store.put(putUnitState(node, unit, ids.n1, loop))
      const record = await read(states, ids.n1, unit)
      if (record !== undefined) reports.push({ kind: 'state', state: record })
    }
    loops.receive(ids.n1, reports)
    while ((await read(placements, ids.n1, 'last.service')) !== undefined) {
      await new Promise((resolve) => setImmediate(resolve))
    }
  }
  return { node, loops, read, place, report }
}

const needs = { memoryBytes: 1e9, nanoCpus: 0, ports: [{ port: '80/tcp', ip: '' }] }

t.test('the capacity of a unit stays reserved until its container is gone', async (t) => {
  const { read, place, report } = await startLeader()
  place('port.service', { needs })
  place('bare.service')
  await report('port.service', 'bare.service')
  t.equal(await read(placements, ids.n1, 'port.service'), undefined)
  t.match(await read(leavingUnits, ids.n1, 'port.service'), { needs })
  t.equal(await read(placements, ids.n1, 'bare.service'), undefined)
  const nothing = { memoryBytes: 0, nanoCpus: 0, ports: [] }
  t.match(await read(leavingUnits, ids.n1, 'bare.service'), { needs: nothing })
})

t.test('a failure of a unit with Fencing=stop counts once, even if reported again', async (t) => {
  const { read, place, report } = await startLeader()
  const failures = async () => (await read(crashes, 'alone.service'))?.failures.length
  place('alone.service', { needs, fence: { timeoutMs: 2000, graceMs: 0 } })
  await report('alone.service')
  t.equal(await failures(), 1)
  const record = await read(placements, ids.n1, 'alone.service')
  t.match(
    record,
    { desired: 'loaded', fence: { leaving: true }, needs },
    'the unit keeps its reservations until it has stopped',
  )
  await report('alone.service')
  t.equal(await failures(), 1)
})

t.test('a failed replacement is removed, however many followers it has', async (t) => {
  const { node, loops, read, place, report } = await startLeader(() => [{} as never])
  const file =
    '[Service]\nExecStart=/usr/bin/docker run busybox\n[X-Fleet]\nMachineOf=web.service\n'
  for (let n = 0; n < 180; n += 1) {
    await node.ask('PUT', `/v1/units/log${n}.service`, { file, desired: 'launched' })
    place(`log${n}.service`)
  }
  place('web.service')
  node.store.put(putUnitState(node, 'web.service', ids.n1, { final: true }))
  loops.retry((await read(states, ids.n1, 'web.service'))!)
  await report()
  t.equal(await read(placements, ids.n1, 'web.service'), undefined)
})

t.test('a unit leaves its kept volumes behind only for failures of its own', async (t) => {
  const { node, loops, read, place, report } = await startLeader()
  const isPlacedAfter = async (unit: string, keeps: boolean, crashLoop: 'run' | 'image') => {
    const file = `[Service]\nExecStart=/usr/bin/docker run busybox\n[X-Fleet]\nKeepAnonymousVolumes=${keeps}\n`
    await node.ask('PUT', `/v1/units/${unit}`, { file, desired: 'launched' })
    place(unit)
    const state = { ...loop, crashLoop, anonymousVolumePaths: ['/data'] }
    node.store.put(putUnitState(node, unit, ids.n1, state))
    loops.receive(ids.n1, [{ kind: 'state', state: (await read(states, ids.n1, unit))! }])
    await report()
    return (await read(placements, ids.n1, unit)) !== undefined
  }
  t.ok(await isPlacedAfter('db.service', true, 'image'))
  t.notOk(await isPlacedAfter('bad.service', true, 'run'))
  t.notOk(await isPlacedAfter('cache.service', false, 'image'))
})
