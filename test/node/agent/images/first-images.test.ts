/** Which proposals of machines may pin the image of a revision. */
import t from 'tap'
import { placements, revisions, units } from '../../../../src/core/records/keyspace.ts'
import type { PlacementRecord } from '../../../../src/core/records/schemas/unit.ts'
import { recordFirstImage } from '../../../../src/node/agent/images/first-images.ts'
import { LocalStore } from '../../../support/local-store.ts'

const digest = `sha256:${'d'.repeat(64)}`
const machine = '1'.repeat(32)
const service = 'app@.service'
const unit = 'app@1.service'
const proposal = { unit, revision: 'r', digest, id: 'id' }

function storeWith(run = 'team/app', placement: Partial<PlacementRecord> = {}) {
  const store = new LocalStore()
  const file = `[Service]\nExecStart=/usr/bin/docker run ${run}\n`
  const common = { v: 1, hash: 'r', desired: 'launched' } as const
  store.put(
    ...['r', 'next'].map((id) => revisions.put({ v: 1, service, id, file }, service, id)),
    units.put({ ...common, name: unit, revision: 'r', submittedMs: 0 }, unit),
    placements.put({ ...common, unit, machine, placedMs: 0, ...placement }, machine, unit),
  )
  return store
}

t.test('the first proposal pins its digest, in the repository of the file', async (t) => {
  const store = storeWith()
  const proposals = [
    { ...proposal, name: 'attacker/app' },
    { ...proposal, digest: `sha256:${'e'.repeat(64)}` },
  ]
  const answers = await Promise.all(proposals.map((each) => recordFirstImage(store, machine, each)))
  const image = { name: 'team/app', digest, id: 'id' }
  t.same(answers, [image, image])
})

t.test('nothing is pinned', async (t) => {
  const refuses = (name: string, store: LocalStore, sender = machine, revision = 'r') =>
    t.rejects(
      recordFirstImage(store, sender, { ...proposal, revision }),
      { code: 'JGD_FORBIDDEN' },
      name,
    )
  await refuses('by a machine on which the unit is not placed', storeWith(), '2'.repeat(32))
  await refuses('by a machine that may not run it', storeWith('team/app', { displaced: true }))
  await refuses('by a machine that has another revision', storeWith('team/app', { hash: 'old' }))
  await refuses('for another revision', storeWith(), machine, 'next')
  for (const run of ['team/app:%i', 'team/app:%H', `team/app@${digest}`, '--pull=never team/app'])
    await refuses(run, storeWith(run))
})
