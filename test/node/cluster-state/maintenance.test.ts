import t from 'tap'
import { upgrades } from '../../../src/core/records/keyspace.ts'
import type { UpgradeRecord } from '../../../src/core/records/schemas/upgrade.ts'
import { upgradeName } from '../../../src/core/upgrade/upgrades.ts'
import { readPlannedReboot } from '../../../src/node/cluster-state/maintenance.ts'
import { a, b } from '../../core/volumes/fixture.ts'
import { LocalStore } from '../../support/local-store.ts'

const release = { version: '1', featureLevel: 0, sha256: '1'.repeat(64) }

/** The upgrade is complete, and reboots a machine that was absent. */
const lateTurn: UpgradeRecord = {
  v: 1,
  image: 'jangada',
  to: release,
  from: release,
  state: 'done',
  reason: '',
  attempt: 1,
  source: a,
  intervalMs: 0,
  startedMs: 0,
  absent: [a],
  machine: a,
  turn: { stage: 'reboot', bootId: 'boot', units: [] },
}

function plannedBy(...all: UpgradeRecord[]) {
  const store = new LocalStore()
  store.put(...all.map((each) => upgrades.put(each, upgradeName(each))))
  return readPlannedReboot(store)
}

t.test('a machine goes down in a late turn, unless its upgrade has stopped', async (t) => {
  t.has(await plannedBy(lateTurn), { machine: a, isRunning: true })
  for (const state of ['paused', 'failed'] as const)
    t.has(await plannedBy({ ...lateTurn, state }), { machine: a, isRunning: false })
})

t.test('the turn of a machine that has left hides no other reboot', async (t) => {
  const leftBehind = { ...lateTurn, image: 'other', machine: b, absent: [] }
  t.equal(await plannedBy(leftBehind), undefined)
  t.has(await plannedBy(leftBehind, { ...lateTurn, isEarlier: true }), { machine: a })
})

t.test('a machine that is still being drained does not go down', async (t) => {
  t.equal(await plannedBy({ ...lateTurn, state: 'running', turn: { stage: 'drain' } }), undefined)
})
