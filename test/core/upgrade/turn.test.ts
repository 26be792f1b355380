import t from 'tap'
import { rebootMsMax } from '../../../src/base/machines/status.ts'
import {
  type MachineReport,
  nextTurnStep,
  silentMsMax,
  type TurnFacts,
} from '../../../src/core/upgrade/turn.ts'

const report: MachineReport = {
  bootId: 'first',
  state: 'ready',
  reason: '',
  isEngineReachable: true,
  activeUnits: ['db.service'],
}
const machine = {
  name: 'n2',
  status: 'ready',
  bootId: 'first',
  rootImage: 'old',
  imageId: 'old',
  durable: true,
} as const
const drained = { ...machine, drain: { sinceMs: 1 } }
const beginning: TurnFacts = {
  turn: { stage: 'drain' },
  change: { to: { sha256: 'new', imageId: 'new' } },
  machine,
  report,
  obstacle: undefined,
  drainObstacle: undefined,
  placedUnits: ['db.service', 'failing.service'],
  waitedMs: 0,
}
const rebooting: TurnFacts = {
  ...beginning,
  machine: drained,
  turn: { stage: 'reboot', bootId: 'first', units: ['db.service'] },
}
const rebooted = {
  ...rebooting,
  machine: { ...drained, bootId: 'second', rootImage: 'new', imageId: 'new' },
  report: { ...report, bootId: 'second' },
}

t.test('a machine is drained only when it and the cluster are ready for the reboot', async (t) => {
  t.same(nextTurnStep(beginning), { kind: 'drain' })
  t.match(nextTurnStep({ ...beginning, obstacle: 'n3 is lost' }), { kind: 'wait', hasLimit: false })
  const preparing = (durable: boolean) => {
    const upgraded = { ...beginning.machine, durable }
    return nextTurnStep({
      ...beginning,
      machine: upgraded,
      report: { ...report, state: 'working' },
    })
  }
  t.match(preparing(true), { why: /stores the image/ })
  t.match(preparing(false), { why: /prepares for the reboot/ }, 'a machine without a disk')
  const failed = { ...report, state: 'failed', reason: 'no space' } as const
  t.same(nextTurnStep({ ...beginning, report: failed }), { kind: 'fail', reason: 'n2: no space' })
  t.match(nextTurnStep({ ...beginning, report: undefined }), { kind: 'wait', hasLimit: true })
  t.match(nextTurnStep({ ...beginning, report: undefined, waitedMs: silentMsMax }), {
    kind: 'fail',
  })
})

t.test('the reboot is recorded after the drain, with the units that must come back', async (t) => {
  const draining = { ...beginning, machine: drained }
  t.match(nextTurnStep({ ...draining, drainObstacle: 'a unit has not moved' }), { kind: 'wait' })
  t.same(nextTurnStep(draining), { kind: 'record-reboot', bootId: 'first', units: ['db.service'] })
})

t.test(
  'a reboot is requested only while the boot id is unchanged and the cluster is healthy',
  async (t) => {
    t.same(nextTurnStep(rebooting), { kind: 'reboot', bootId: 'first' })
    t.match(nextTurnStep({ ...rebooting, obstacle: 'n3 is lost' }), { kind: 'wait' })
    t.match(
      nextTurnStep({ ...rebooting, report: rebooted.report }),
      { kind: 'wait' },
      'the upgrade waits until the rebooted machine has registered',
    )
    t.match(nextTurnStep({ ...rebooting, waitedMs: rebootMsMax }), { reason: 'n2 does not reboot' })
  },
)

t.test('a machine that does not come back with the image stops the upgrade', async (t) => {
  const off = { ...rebooting, report: undefined }
  t.match(nextTurnStep(off), { kind: 'wait', hasLimit: true })
  t.same(nextTurnStep({ ...off, waitedMs: rebootMsMax }), {
    kind: 'fail',
    reason: 'n2 is not back from its reboot after 15 minutes',
  })
  t.match(
    nextTurnStep({
      ...rebooted,
      machine: { ...rebooted.machine, rootImage: 'old', imageId: 'old' },
    }),
    {
      kind: 'fail',
      reason: /without the new image/,
    },
  )
})

t.test(
  'a machine counts as upgraded once its engine answers and its units are active again',
  async (t) => {
    t.same(nextTurnStep(rebooted), { kind: 'complete' })
    t.match(
      nextTurnStep({ ...rebooted, report: { ...rebooted.report, isEngineReachable: false } }),
      {
        kind: 'wait',
        why: /engine/,
      },
    )
    const withoutUnit = { ...rebooted, report: { ...rebooted.report, activeUnits: [] } }
    t.match(nextTurnStep(withoutUnit), { kind: 'wait', why: 'db.service is not active on n2' })
    t.match(nextTurnStep({ ...withoutUnit, waitedMs: rebootMsMax }), { kind: 'fail' })
    t.same(
      nextTurnStep({ ...withoutUnit, placedUnits: [] }),
      { kind: 'complete' },
      'the upgrade does not wait for a unit that an operator has stopped',
    )
    t.same(
      nextTurnStep({ ...withoutUnit, turn: { stage: 'drain' } }),
      { kind: 'complete' },
      'an operator has resumed the upgrade',
    )
  },
)
