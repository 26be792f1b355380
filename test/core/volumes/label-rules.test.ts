import t from 'tap'
import type { VolumeUser } from '../../../src/core/volumes/bundles.ts'
import { labelRefusalOf, labelRulesOf } from '../../../src/core/volumes/label-rules.ts'
import { a, machine, policy, record, situation, user } from './fixture.ts'

const inZone = (zone: string) => ({ rules: { metadata: { 'restricted.zone': [zone] } } })
const bundleOf = (users: readonly VolumeUser[]) => situation({ bundle: { users } }).bundle

/** The zones that may get the data, after the volume has had these users, one list after the other. */
function zonesAfter(...history: readonly (readonly VolumeUser[])[]): string[] {
  let stored = record()
  for (const users of history)
    stored = record({ labelRules: labelRulesOf(stored, bundleOf(users)) })
  const refusal = labelRefusalOf(bundleOf([]), [stored])
  return ['blue', 'red'].filter(
    (zone) => refusal(machine(a, { metadata: { 'restricted.zone': zone } })) === undefined,
  )
}

const db = user('db@1.service', ['data'], inZone('blue'))

t.test('a scheduled service, and a job that asks for copies, have a say', async (t) => {
  t.same(zonesAfter([{ ...db, isScheduled: true }]), ['blue'])
  t.same(zonesAfter([{ ...db, isTransient: true, policy }]), ['blue'])
  t.same(zonesAfter([{ ...db, isTransient: true }]), ['blue', 'red'])
})

t.test('a rule stays until its service drops it, or a new rule replaces it', async (t) => {
  t.same(zonesAfter([db], [], [user('other.service', ['data'])]), ['blue'])
  t.same(zonesAfter([db], [], [user('db@2.service', ['data'])]), ['blue', 'red'])
  t.same(zonesAfter([db], [user('renamed.service', ['data'], inZone('red'))]), ['red'])
})

t.test('a wider rule of another service does not replace it', async (t) => {
  const metadata = { 'restricted.zone': ['blue', 'red'] }
  const reader = user('reader.service', ['data'], { rules: { metadata } })
  t.same(zonesAfter([db, reader], [reader]), ['blue'])
})

t.test('rules that cannot be kept or evaluated refuse', async (t) => {
  const excludedMetadata = Array.from({ length: 200 }, (_, at) => ({
    key: 'restricted.zone',
    value: `zone-${at}`,
  }))
  const excluding = (count: number) => [
    user('db.service', ['data'], { rules: { excludedMetadata: excludedMetadata.slice(0, count) } }),
  ]
  t.same(zonesAfter(excluding(2)), ['blue', 'red'])
  t.same(zonesAfter(excluding(200)), [])
  t.ok(labelRefusalOf(bundleOf(excluding(2)), [])(undefined))
})
