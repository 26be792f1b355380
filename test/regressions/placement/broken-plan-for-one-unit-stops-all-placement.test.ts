/** A plan that broke a rule for one unit was retried forever, and no other unit was placed. */
import t from 'tap'
import { term } from '../../../src/base/ids.ts'
import { events, placements, units } from '../../../src/core/records/keyspace.ts'
import { violationsYielding } from '../../../src/core/placement/verify.ts'
import type { ControllerContext } from '../../../src/node/leader/context.ts'
import { PlacementController } from '../../../src/node/leader/placement/placement.ts'
import type { MemberStore } from '../../../src/node/replica/store/member-store.ts'
import { clock, entropy, ids, machine, silentLog, unitFile } from '../../node/api/fixture.ts'
import { LocalStore } from '../../support/local-store.ts'

const unit = (name: string, hash: string) =>
  units.put(
    { v: 1, name, file: unitFile('busybox sleep 60'), hash, desired: 'launched', submittedMs: 0 },
    name,
  )

/**
 * A plan checker that reports a broken rule for `odd.service`, as if the scheduler had a bug, until `isFixed`
 * is true.
 */
const checkerWithBug: typeof violationsYielding = function* (snapshot, decisions, replacements) {
  const violations = yield* violationsYielding(snapshot, decisions, replacements)
  const injected = decisions.flatMap(({ unit: name, machine: machineId }) =>
    name === 'odd.service' && snapshot.units.some((each) => each.name === name && !isFixed)
      ? [
          {
            unit: name,
            machine: machineId,
            rule: 'old-copy' as const,
            detail: 'injected by the test',
          },
        ]
      : [],
  )
  return [...violations, ...injected]
}
let isFixed = false

t.test(
  'other units are placed, an event is recorded, and the unit is tried again when its file changes',
  async (t) => {
    const store = new LocalStore()
    store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'))
    store.put(unit('odd.service', 'h1'), unit('even.service', 'h1'))
    const metrics = { count: () => undefined, gauge: () => undefined, observe: () => undefined }
    const context: ControllerContext = {
      store: store as unknown as MemberStore,
      clock,
      entropy,
      log: silentLog,
      metrics,
    }
    const leaderTerm = new AbortController()
    t.teardown(() => leaderTerm.abort())
    const { signal } = leaderTerm
    new PlacementController(context, { term: term(1), electedMs: 0, signal }, () => 0, {
      violations: checkerWithBug,
    }).start()
    const placedKeys = async (): Promise<string> =>
      (await store.range(placements.range, 'local')).items.map(({ key }) => key).join()
    const untilPlaced = async (name: string): Promise<void> => {
      while (!(await placedKeys()).includes(name))
        await new Promise((resolve) => setTimeout(resolve, 5))
    }
    await untilPlaced('even.service')
    t.notOk((await placedKeys()).includes('odd.service'))
    const recordedEvents = (await store.range(events.range, 'local')).items.map((item) =>
      events.read(item),
    )
    t.match(
      recordedEvents.map((each) => each?.value),
      [{ kind: 'placement.stuck', unit: 'odd.service' }],
    )
    isFixed = true
    store.put(unit('odd.service', 'h2'))
    await untilPlaced('odd.service')
  },
)
