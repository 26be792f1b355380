/** Besides its decisions, a plan writes records for stuck units and for units with a new file. */
import t from 'tap'
import { revision, unitName } from '../../../../src/base/ids.ts'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import { placements } from '../../../../src/core/records/keyspace.ts'
import type { PlacementRecord } from '../../../../src/core/records/schemas/unit.ts'
import type { Decision } from '../../../../src/core/placement/decisions.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import type { Fences } from '../../../../src/node/leader/placement/fence.ts'
import { PlanWrites } from '../../../../src/node/leader/placement/plan-writes.ts'
import type { SchedulerRecords } from '../../../../src/node/leader/placement/scheduler-updater.ts'
import { unitFile } from '../../../sim/helpers/unit-helpers.ts'
import { clock, entropy, ids } from '../../api/fixture.ts'

t.test(
  'a plan marks the old placement of a stuck unit as moving, unless it removes that placement',
  async (t) => {
    const unit = unitName('slow.service')
    const from = ids.n1
    const to = ids.n2
    const revisions = { createRevision: revision(1), modRevision: revision(1) }
    const placementFields = {
      unit,
      machine: from,
      desired: 'launched',
      hash: '',
      placedMs: 1,
    } as const
    const value: PlacementRecord = { v: 1, ...placementFields }
    const placementsOnOtherMachines = () => [
      { key: placements.key(from, unit), value, ...revisions },
    ]
    const updater = {
      placementsOnOtherMachines,
      stuckPlacementsOnOtherMachines: placementsOnOtherMachines,
      isDisplaced: () => false,
      isWaitingToStart: () => true,
      isMachineReady: () => true,
    }
    const planWrites = new PlanWrites(
      { clock, entropy } as unknown as ControllerContext,
      { machines: { get: () => undefined } } as unknown as SchedulerRecords,
      {} as unknown as Fences,
      () => updater,
    )
    const place: Decision = { kind: 'place', unit, machine: to }
    const transactionsFor = (...decisions: Decision[]) =>
      runWithoutYielding(planWrites.writesToMoveStuckUnits(decisions))
    const [transaction] = transactionsFor(place)
    t.same(
      transaction?.then[0],
      placements.put({ ...value, moving: { untilMs: Number.MAX_SAFE_INTEGER } }, from, unit),
    )
    // A `move` is the decision for a unit on a lost machine.
    const move: Decision = {
      kind: 'move',
      unit,
      from: ids.n3,
      machine: to,
      keepsOldPlacement: true,
    }
    t.equal(
      transactionsFor(move).length,
      1,
      'the stuck placement is also marked if the unit moves from a third machine',
    )
    const unplace: Decision = {
      kind: 'unplace',
      unit,
      machine: from,
      reason: { kind: 'notWanted' },
    }
    t.same(transactionsFor(unplace, place), [])
  },
)

t.test(
  'a machine that returns during planning gets a new unit file only after the next plan',
  async (t) => {
    const revisions = { createRevision: revision(1), modRevision: revision(1) }
    const unit = 'web.service'
    const machine = ids.n1
    const record = { name: unit, desired: 'launched', hash: 'new', file: unitFile('') }
    const records = {
      units: { get: () => ({ value: record, ...revisions }) },
      machines: { get: () => ({ value: { status: 'ready' } }) },
      resources: { missingVolumeRecords: () => undefined },
    }
    const value: PlacementRecord = {
      v: 1,
      unit,
      machine,
      desired: 'launched',
      hash: 'new',
      placedMs: 1,
      displaced: true,
    }
    const placement = { key: placements.key(machine, unit), value, ...revisions }
    const updateAfter = (wasReadyInPlan: boolean) =>
      new PlanWrites(
        { clock } as unknown as ControllerContext,
        records as unknown as SchedulerRecords,
        {} as unknown as Fences,
        () => ({
          placementsOnOtherMachines: () => [],
          stuckPlacementsOnOtherMachines: () => [],
          isDisplaced: () => false,
          isWaitingToStart: () => true,
          isMachineReady: () => wasReadyInPlan,
        }),
      ).computeUpdate(placement, new Set(), 1)
    t.equal(updateAfter(false), undefined)
    t.equal(updateAfter(true)?.then.length, 1)
  },
)
