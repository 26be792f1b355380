/** The overlay controller and its model on a store without consensus, in virtual time. */
import assert from 'node:assert'
import { machineId } from '../../../../src/base/ids.ts'
import { serviceOf } from '../../../../src/base/units/services.ts'
import { addressAt } from '../../../../src/core/network/subnets.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { fnv1a } from '../../../../src/base/encoding/fnv.ts'
import { parseUnit } from '../../../../src/core/units/unit.ts'
import type { Operation } from '../../../../src/core/store/types.ts'
import { ClusterModel } from '../../../../src/node/cluster-state/cluster-model.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import { OverlayController } from '../../../../src/node/leader/overlay/overlay.ts'
import { settlePromises, SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { LocalStore } from '../../../support/local-store.ts'
import { SeededRandom } from '../../../support/random.ts'
import { machine, placement, putUnitState, silentLog, unitFile } from '../../api/fixture.ts'

export const idOf = (at: number) => machineId(String(at).padStart(32, 'a'))

export function putUnit(name: string, rules: string, flags = ''): Operation[] {
  const file = unitFile(`${flags} busybox true`, `[X-Fleet]\n${rules}\n`)
  assert(parseUnit(name, file).ok, file)
  const id = String(fnv1a(file))
  const service = serviceOf(name)
  const unit = { v: 1, name, revision: id, hash: id, desired: 'launched', submittedMs: 0 } as const
  return [
    keyspace.revisions.put({ v: 1, service, id, file }, service, id),
    keyspace.units.put(unit, name),
  ]
}

export async function startOverlay(machines: number) {
  const time = new SimulatedTime(new SeededRandom(1))
  const clock = new SimulatedClock(time, new SeededRandom(1))
  const store = new LocalStore()
  const errors: unknown[] = []
  const log = { ...silentLog, error: (...line: unknown[]) => void errors.push(line) }
  const context = { store, clock, log } as unknown as ControllerContext
  const { signal } = new AbortController()
  const leaderTerm = { term: store.leadership.term, electedMs: 0, signal }
  const model = new ClusterModel()
  for (let at = 1; at <= machines; at += 1) store.put(machine(idOf(at), `n${at}`))
  new OverlayController(context, leaderTerm, model, async () => []).start()
  void model.follow({ ...context, signal })
  await model.reached(0)
  const settle = async (ms = 10_000): Promise<void> => {
    await settlePromises()
    await time.runFor(ms)
    assert.deepEqual(errors, [])
  }
  /** Places the unit, and reports a container at this offset in the machine's subnet. */
  const run = (unit: string, at: number, offset: number, isReady = true): void => {
    const item = store.store.get(keyspace.overlaySubnets.key(idOf(at)))
    const subnet = (item && keyspace.overlaySubnets.read(item)?.value.subnet) ?? '10.192.0.0/22'
    const containerId = String(offset).padStart(12, '0')
    const addresses = [{ address: addressAt(subnet, offset), containerId, isReady }]
    store.put(
      placement(unit, idOf(at)),
      putUnitState({ store }, unit, idOf(at), { addresses, bootId: 'boot' }),
    )
  }
  /** The number of lookups of units that `work` causes. */
  const countVisits = async (work: () => unknown): Promise<number> => {
    const get = model.units.get.bind(model.units)
    let visits = 0
    model.units.get = (name) => {
      visits += 1
      return get(name)
    }
    await work()
    await settle()
    model.units.get = get
    return visits
  }
  return { store, model, context, leaderTerm, settle, run, countVisits }
}
