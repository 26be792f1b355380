import assert from 'node:assert'
import t from 'tap'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import { WantedHosts } from '../../../../src/node/leader/overlay/wanted-hosts.ts'
import { SeededRandom } from '../../../support/random.ts'
import { putUnit, startOverlay } from './fixture.ts'

const withHost = (host: string): string => `OverlayNetwork=a\nServiceHost=${host}.test:80`
const listOf = (hosts: WantedHosts): string[] =>
  runWithoutYielding(hosts.list())
    .map(({ host, service }) => `${host} ${service}`)
    .toSorted()

async function start() {
  const overlay = await startOverlay(1)
  const hosts = new WantedHosts(overlay.model)
  overlay.model.onChange((...change) => void hosts.noteChange(...change))
  return { ...overlay, hosts }
}

t.test('after any changes, the host names are those of a full pass', async () => {
  const { store, model, hosts, settle } = await start()
  const random = new SeededRandom(1)
  for (let step = 0; step < 500; step += 1) {
    const name = random.pick(['web@1.service', 'web@2.service', 'db@1.service'])
    store.put(...putUnit(name, random.pick(['', withHost('all'), withHost('h%i')])))
    await settle()
    const key = random.pick([...model.units.items.keys(), ...model.revisions.items.keys()])
    store.put({ kind: 'delete', key })
    await settle()
    const full = new WantedHosts(model)
    for (const view of [model.revisions, model.units])
      for (const each of view.items.keys()) full.noteChange(view, each, undefined)
    assert.deepEqual(listOf(hosts), listOf(full))
  }
})

t.test('a pass visits only the units that have changed', async (t) => {
  const { store, hosts, settle, countVisits } = await start()
  for (let at = 1; at <= 100; at += 1) store.put(...putUnit(`web@${at}.service`, withHost('all')))
  await settle()
  t.same(listOf(hosts), ['all.test web@.service'])
  store.put(...putUnit('web@7.service', withHost('all')).slice(1))
  await settle()
  t.equal(await countVisits(() => listOf(hosts)), 1)
})
