import t from 'tap'
import { describeLoss } from '../../src/base/units/volume-policy.ts'
import { type Assertion, blackout, check } from './checker.ts'
import type { Entry } from './history.ts'
import { timeline } from './timeline.ts'

// All times are in seconds, and each row has the number of its second.
const during = (since: number, at = since) => ({ sinceMs: since * 1000, atMs: at * 1000 })
const writes = (first: number, last: number, error?: string): Entry[] =>
  Array.from({ length: last - first + 1 }, (_, at) => ({
    kind: 'write',
    ...during(first + at),
    row: first + at,
    ...(error && { error }),
  }))
const read = (at: number, ...ranges: [number, number][]): Entry => ({
  kind: 'read',
  ...during(at),
  ranges,
})
const commits = (server: string, ...times: number[]): Entry[] =>
  times.map((at) => ({ kind: 'commit', atMs: at * 1000, server }))
const event = (at: number, name: string, text: string): Entry => ({
  kind: 'event',
  atMs: at * 1000,
  name,
  text,
})
const fault = (since: number, at: number, name: string): Entry => ({
  kind: 'fault',
  ...during(since, at),
  name,
  hosts: ['n1'],
})
const round = (...problems: string[]): Entry => ({ kind: 'round', ...during(0, 200), problems })
const alert = (at: number, name: string, more: Partial<Entry<'alert'>> = {}): Entry => ({
  kind: 'alert',
  ...during(at),
  id: name,
  rule: `Jangada${name}`,
  isFiring: true,
  isCritical: true,
  machine: 'n1',
  text: '',
  ...more,
})
const inventory = (
  stage: Entry<'inventory'>['stage'],
  items: Entry<'inventory'>['items'],
  memoryMiB = 50,
): Entry => ({ kind: 'inventory', atMs: 0, stage, host: 'n1', items, memoryMiB })

const rows = writes(1, 30)
const failover = event(25, 'volume.failed-over', describeLoss({ copyMs: 10_000, lossMs: 5000 }))
const failoverAlert = (at: number, copyMs: number): Entry =>
  alert(at, 'VolumeFailedOver', { text: describeLoss({ copyMs, lossMs: 5000 }) })
const restore: Entry[] = [
  { kind: 'command', ...during(10, 12), name: 'backup', host: 'n1', code: 0, output: '' },
  event(20, 'volume.finished', 'the import of volume shop_db on n1 has finished'),
]
const outage = writes(100, 170, '503')
const cut = fault(0, 40, 'power cut')
const before = inventory('before', { rules: ['a'], 'loop devices': ['loop0'] })

const sound: Record<string, Entry[]> = {
  'a loss that a failover has announced': [...rows, failover, read(40, [1, 9], [16, 30])],
  'a restore of the last backup': [...rows, ...restore, read(40, [1, 9], [21, 30])],
  'a short outage, whose rows are missing': [...writes(1, 60, '503'), read(70)],
  'one writer after another': [...commits('n1', 1, 5), ...commits('n2', 6, 9)],
  'an outage with an alert': [...outage, alert(150, 'HostDown')],
  'an outage without power': [...outage, fault(100, 120, blackout)],
  'the alerts of a power cut': [cut, round(), alert(45, 'MachineLost'), alert(45, 'QuorumAtRisk')],
  'the alert of a failover, after several elections': [
    round(),
    failover,
    failoverAlert(95, 10_000),
  ],
  'the rules of the running shop': [before, inventory('between', { rules: ['a', 'b'] })],
}

const broken: Record<Assertion, Record<string, Entry[]>> = {
  rows: {
    'a loss without a failover': [...rows, read(40, [1, 9], [11, 30])],
    'a loss before the window': [...rows, failover, read(40, [1, 8], [16, 30])],
    'a loss after the window': [...rows, failover, read(40, [1, 9], [17, 30])],
    'a restore of older data': [...rows, ...restore, read(40, [1, 8], [21, 30])],
    'a loss that a later restore would hide': [...rows, ...restore, read(18, [1, 14])],
  },
  writers: { 'a late commit of the old owner': [...commits('n1', 1, 7), ...commits('n2', 6, 9)] },
  alerts: {
    'an outage without an alert': outage,
    'an outage with a mere warning': [
      ...outage,
      round(),
      alert(150, 'UnitFailing', { isCritical: false }),
    ],
    'an outage with the alert of an earlier fault': [...outage, cut, alert(45, 'MachineLost')],
    'an outage in which the last alert is resolved': [
      ...writes(10, 50, '503'),
      ...writes(51, 99),
      ...outage,
      alert(45, 'HostDown'),
      alert(110, 'HostDown', { isFiring: false }),
    ],
    'an alert about a site that is up': [...rows, round(), alert(20, 'HostDown')],
    'an alert about another machine': [cut, round(), alert(45, 'MachineLost', { machine: 'n2' })],
    'an alert about another failover': [round(), failover, failoverAlert(30, 20_000)],
    'an alert that no fault explains': [cut, round(), alert(45, 'ClockSkew')],
  },
  recovery: { 'a service that stays blocked': [round('shop-db is blocked')] },
  leftovers: {
    'a rule': [before, inventory('after', { rules: ['a', 'b'] })],
    'a loop device': [before, inventory('between', { 'loop devices': ['loop0', 'loop1'] })],
    'a node that grows': [before, inventory('between', {}, 500)],
  },
}

const failedAssertions = (entries: Entry[]): string[] =>
  Object.entries(check(entries.toSorted((a, b) => a.atMs - b.atMs)))
    .filter(([, violations]) => violations.length > 0)
    .map(([name]) => name)

await t.test('the checker accepts what the cluster may do', async (t) => {
  for (const [name, entries] of Object.entries(sound)) t.same(failedAssertions(entries), [], name)
})

await t.test('each assertion can fail', async (t) => {
  for (const [assertion, cases] of Object.entries(broken))
    for (const [name, entries] of Object.entries(cases))
      t.same(failedAssertions(entries), [assertion], name)
})

await t.test('a timeline has the beginnings and ends in their order', async (t) => {
  const text = timeline([...outage, fault(99, 160, 'power cut'), alert(150, 'HostDown')])
  t.same(text.match(/[A-Z]{5,}/g), ['FAULT', 'OUTAGE', 'ALERT', 'FAULT', 'OUTAGE'])
})
