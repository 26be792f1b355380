import t from 'tap'
import type { UpgradeRecord } from '../../../src/core/records/schemas/upgrade.ts'
import { nextUpgradeStep, type UpgradeMachine } from '../../../src/core/upgrade/next-step.ts'
import { completeUpgrade, revertUpgrade, startUpgrade } from '../../../src/core/upgrade/requests.ts'
import {
  chooseUpgrade,
  machinesForEarlier,
  pauseUpgrades,
  resumeUpgrades,
  upgradeName,
  type Upgrades,
  withLastUpgrade,
} from '../../../src/core/upgrade/upgrades.ts'

const release = (digit: string) => ({
  version: digit,
  featureLevel: 1,
  sha256: digit.repeat(64),
})
const conditions = { featureLevel: 1, lost: [] }

function start(current: UpgradeRecord | undefined, digit: string, image?: string): UpgradeRecord {
  const request = {
    to: release(digit),
    running: release('0'),
    source: 'a',
    intervalMs: 0,
    nowMs: 1,
  }
  return startUpgrade(current, { ...request, ...(image && { image }) }, conditions)
}

const binary = { ...completeUpgrade(start(undefined, '1'), 1), absent: ['b'] }
const image = start(binary, '2', 'jangada')

const worker = (id: string, changes: Partial<UpgradeMachine> = {}): UpgradeMachine => ({
  id,
  name: id,
  status: 'ready',
  role: 'worker',
  architecture: 'amd64',
  isBehind: false,
  isEngineReachable: true,
  isUpgraded: false,
  ...changes,
})

const earlier = (upgrade: UpgradeRecord, changes: Partial<UpgradeRecord> = {}): UpgradeRecord => ({
  ...upgrade,
  state: 'done',
  absent: ['b'],
  isEarlier: true,
  ...changes,
})
const drain = { stage: 'drain' } as const
const reboot = { stage: 'reboot' as const, bootId: 'first', units: [] }

/** The upgrade that acts, and its machine. */
function next(all: Upgrades, machines = [worker('a'), worker('b')]): string | undefined {
  const chosen = chooseUpgrade(
    all.map((value) => ({
      value,
      machines: value.isEarlier ? machinesForEarlier(value, all, machines) : machines,
    })),
  )
  if (chosen === undefined) return undefined
  const step = nextUpgradeStep(chosen.value, chosen.machines)
  return `${chosen.value.image ?? 'binary'} ${step.kind === 'upgrade' ? step.machine.id : step.kind}`
}

t.test('an upgrade stays for absent machines until one of the same thing follows', async (t) => {
  t.same(withLastUpgrade([binary], image), [image, earlier(binary)])
  t.same(withLastUpgrade([{ ...binary, absent: [] }], image), [image])
  const last = { ...completeUpgrade(image, 2), absent: ['b'] }
  const namesAfter = (upgrade: UpgradeRecord) =>
    withLastUpgrade([last, earlier(binary)], upgrade).map(upgradeName)
  t.same(namesAfter(revertUpgrade(last, conditions, 2)), ['current', 'binary'])
  t.same(namesAfter(start(last, '3', 'other')), ['current', 'image-jangada', 'binary'])
  t.same(namesAfter(start(last, '3')), ['current', 'image-jangada'])
})

t.test('a machine keeps its turn when an earlier upgrade is replaced', async (t) => {
  const last = completeUpgrade(image, 2)
  const replacing = earlier(binary, { machine: 'b', attempt: 7 })
  t.match(withLastUpgrade([last, replacing], start(last, '3')), [{ machine: 'b', attempt: 8 }])
  const rebooting = earlier(image, { machine: 'b', turn: reboot })
  t.match(withLastUpgrade([binary, rebooting], start(binary, '3', 'jangada'))[0], {
    machine: 'b',
    turn: { ...reboot, hasNewTarget: true },
  })
})

t.test('a machine gets a missed binary between the turns of the others', async (t) => {
  const missed = earlier(binary)
  const lost = { status: 'lost' } as const
  const draining = { ...image, machine: 'a', turn: drain }
  t.equal(next([image, missed]), 'binary b')
  t.equal(next([draining, missed]), 'jangada a')
  t.equal(next([image, { ...missed, state: 'failed', machine: 'b' }]), 'jangada a')
  t.equal(
    next([{ ...image, absent: ['b'] }, missed], [worker('a'), worker('b', lost)]),
    'jangada a',
  )
  const withoutA = [worker('a', lost), worker('b')]
  t.equal(next([image, missed], withoutA), 'jangada wait')
  t.equal(next([{ ...draining, state: 'done', absent: ['a'] }, missed], withoutA), 'binary b')
})

t.test('a new upgrade waits for the reboot of an earlier one, but not for its drain', async (t) => {
  const last = start(undefined, '3')
  t.equal(next([last, earlier(image, { machine: 'b', turn: drain })]), 'binary a')
  const rebooting = earlier(image, { machine: 'b', turn: reboot })
  t.equal(next([last, rebooting]), 'jangada b')
  t.equal(next([last, { ...rebooting, state: 'paused' }]), 'jangada none')
})

t.test('an earlier upgrade can be paused and resumed', async (t) => {
  const rebooting = earlier(image, { machine: 'b', turn: reboot })
  const paused = pauseUpgrades([binary, rebooting])
  t.same(paused, [binary, { ...rebooting, state: 'paused' }])
  const resumed = resumeUpgrades(paused, { ...conditions, lost: ['b'] })
  t.same(resumed, [binary, { ...rebooting, attempt: rebooting.attempt + 1 }])
  t.throws(() => resumeUpgrades(resumed, conditions), { code: 'JGD_CONFLICT' })
})

t.test('workers get a missed rollback before voters', async (t) => {
  const rollback = earlier(revertUpgrade(binary, conditions, 2), { absent: ['a', 'b'] })
  t.equal(next([image, rollback], [worker('a', { role: 'voter' }), worker('b')]), 'binary b')
})
