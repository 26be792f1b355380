import t, { type Test } from 'tap'
import { units } from '../../../src/core/records/keyspace.ts'
import { readUnit } from '../../../src/node/cluster-state/units.ts'
import { makeTestCluster } from '../../tools/cli/fixture.ts'
import { judge } from './dashboard/sample-shop.ts'
import { ids, type NodeChanges, placement, putUnitState, unitFile } from './fixture.ts'
import { newTokenOptions } from './jobs/fixture.ts'
import { slowClock } from './slow-clock.ts'

/** Two instances of `db@.service`, and `count` of `web@.service`. */
async function clusterWith(t: Test, count: number, changes?: NodeChanges) {
  const cluster = await makeTestCluster(t, changes)
  const { node } = cluster
  for (const [service, instances] of Object.entries({ 'db@.service': 2, 'web@.service': count })) {
    await node.ask('PUT', `/v1/units/${service}`, { file: unitFile() })
    const { file: _file, ...template } = (await readUnit(node.store, service))!.value
    for (let at = 1; at <= instances; at += 1) {
      const name = service.replace('@', `@${at}`)
      const unit = units.put({ ...template, name, desired: 'launched' }, name)
      node.store.put(unit, placement(name, ids.n2))
      node.store.put(putUnitState(node, name, ids.n2, { message: 'é' }))
    }
    await judge(node, service, instances)
  }
  return cluster
}

const lists = ['/v1/services?units=true', '/v1/units?verdicts=true', '/v1/unit-files', '/v1/status']

t.test('a request about few units reads the same keys in a cluster of any size', async (t) => {
  const keysReadWith = async (count: number) => {
    const { node, jangada } = await clusterWith(t, count)
    const token = await newTokenOptions(node, { scope: 'read', units: ['db@*', 'mail*'] })
    const keys: Record<string, number> = {}
    for (const line of ['ps web-1', 'ps web@1 db-2', 'ps db --json', 'cat web-1']) {
      node.store.keysRead = 0
      t.match(await jangada(line), { code: 0, out: /n2|docker/ }, line)
      keys[line] = node.store.keysRead
    }
    for (const path of [...lists, '/v1/units/db@1.service', '/v1/machines', '/fleet/v1/state']) {
      node.store.keysRead = 0
      t.match((await node.ask('GET', path, undefined, token)).text, /db@1|"units":2\b/, path)
      keys[path] = node.store.keysRead
    }
    return keys
  }
  t.same(await keysReadWith(200), await keysReadWith(5))
})

t.test('a list of all units is grouped and serialized in small parts', async (t) => {
  const clock = slowClock(0.5)
  const { node, jangada } = await clusterWith(t, 1500, { clock })
  const token = await newTokenOptions(node, { scope: 'read', units: ['*'] })
  const serialized = t.capture(JSON, 'stringify', JSON.stringify)
  const grouped = t.capture(Map, 'groupBy', Map.groupBy.bind(Map))
  const lengthOf = (value: unknown): number => (value as string | undefined)?.length ?? 0
  for (const path of [...lists, '/status']) {
    clock.loopReleases = 0
    const { value } = await node.ask('GET', path, undefined, token)
    const rows = value.units ?? value.unitFiles ?? value.services[1].units
    t.ok(rows.length >= 1500 && clock.loopReleases > 100, path)
    t.equal(
      serialized().filter((call) => 'returned' in call && lengthOf(call.returned) > 20_000).length,
      0,
      path,
    )
    t.equal(grouped().filter(({ args }) => lengthOf(args[0]) > 100).length, 0, path)
  }
  const [, web] = JSON.parse((await jangada('ps --json')).out).services
  t.has(web.units[1499], { name: 'web@1500.service', message: 'é' })
})
