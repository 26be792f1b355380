import t from 'tap'
import { units } from '../../../../src/core/records/keyspace.ts'
import { readUnit } from '../../../../src/node/cluster-state/units.ts'
import { runs } from '../../../support/unit-state.ts'
import { makeTestCluster } from '../../../tools/cli/fixture.ts'
import { judge } from '../dashboard/sample-shop.ts'
import { ids, machine, makeNode, placement, putUnitState, unitFile } from '../fixture.ts'
import { newTokenOptions } from '../jobs/fixture.ts'
import { rollOut } from '../rollouts.ts'

t.test('a monitor token sees no reasons, and a limited token no other services', async (t) => {
  const node = await makeNode()
  node.store.put(machine(ids.n2, 'n2'))
  for (const name of ['db.service', 'web.service']) {
    const body = { file: unitFile(), desired: 'launched' }
    const { hash } = (await node.ask('PUT', `/v1/units/${name}`, body)).value
    const failed = { hash, run: runs.failed, message: 'hunter2 is wrong' } as const
    node.store.put(placement(name, ids.n2, { hash }))
    node.store.put(putUnitState(node, name, ids.n2, failed))
  }
  await rollOut(node)
  const listWith = async (token: Parameters<typeof newTokenOptions>[1]) =>
    node.ask('GET', '/v1/services?units=true', undefined, await newTokenOptions(node, token))
  const monitor = await listWith({ scope: 'monitor' })
  t.has(monitor.value.services, [{ name: 'db.service' }, { waitsFor: { kind: 'failure' } }])
  t.notMatch(monitor.text, 'hunter2')
  const limited = await listWith({ scope: 'read', units: ['web*'] })
  t.match(limited.value.services, [{ name: 'web.service', waitsFor: { reason: /hunter2/ } }])
  t.notMatch(limited.text, 'db.service')
  const limits = await newTokenOptions(node, { scope: 'read', units: ['web*'] })
  const status = await node.ask('GET', '/v1/status', undefined, limits)
  t.match(status.value.services, [{ name: 'web.service' }])
  t.notMatch(status.text, 'db.service')
})

t.test('a unit has addresses only while it serves, and not for a monitor token', async (t) => {
  const node = await makeNode()
  node.store.put(machine(ids.n2, 'n2'))
  const file = unitFile('-p 80%i:80 -p 127.0.0.1:5%i:53/udp -p 9000-9099:9000-9099 busybox')
  for (const [name, health] of [
    ['web@1.service', 'healthy'],
    ['web@2.service', 'unhealthy'],
  ] as const) {
    const { hash } = (await node.ask('PUT', `/v1/units/${name}`, { file, desired: 'launched' }))
      .value
    node.store.put(placement(name, ids.n2, { hash }))
    node.store.put(putUnitState(node, name, ids.n2, { hash, run: { state: 'running', health } }))
  }
  await rollOut(node)
  const path = '/v1/services?units=true'
  const [serving, unhealthy] = (await node.ask('GET', path)).value.services[0].units
  t.same(serving.addresses.slice(0, 3), ['10.77.0.2:801', '127.0.0.1:51/udp', '10.77.0.2:9000'])
  t.equal(serving.addresses.length, 16)
  t.same(unhealthy.addresses, [])
  const monitor = await newTokenOptions(node, { scope: 'monitor' })
  t.notMatch((await node.ask('GET', path, undefined, monitor)).text, ':801')
})

t.test('brief responses leave out units, but no revision and no count', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  for (const [image, from, to] of [
    ['old', 1, 2000],
    ['new', 999, 999],
  ] as const) {
    await node.ask('PUT', '/v1/units/web@.service', { file: unitFile(image), replace: true })
    const { file: _file, ...template } = (await readUnit(node.store, 'web@.service'))!.value
    for (let at = from; at <= to; at += 1) {
      const name = `web@${at}.service`
      node.store.put(
        units.put({ ...template, name, desired: 'launched' }, name),
        placement(name, ids.n2),
      )
    }
  }
  await judge(node, 'web@.service', 2000)
  const [web] = (await node.ask('GET', '/v1/services?units=true&brief=true')).value.services
  t.has(web, { hasMoreUnits: true, units: [1, 1, 1, 2].map((revision) => ({ revision })) })
  t.equal(web.units.length, 4)
  t.match((await jangada('ps')).out, ' n2,... ')
  const full = (await node.ask('GET', '/v1/status')).value
  t.same((await node.ask('GET', '/v1/status?brief=true')).value, { ...full, units: [] })
  const limits = await newTokenOptions(node, { scope: 'read', units: ['db*'] })
  const limited = await node.ask('GET', '/v1/status?brief=true', undefined, limits)
  t.has(
    limited.value.machines,
    [{ units: 0 }, { units: 0 }],
    'a limited token counts only its own units',
  )
})

t.test('"ps NAME" does not read the units of other services', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const names = Array.from({ length: 200 }, (_, at) => `web@${at}.service`)
  for (const name of ['db.service', 'dns.service', ...names]) {
    const unit = {
      v: 1,
      name,
      file: unitFile(),
      hash: 'h',
      desired: 'launched',
      submittedMs: 0,
    } as const
    node.store.put(units.put(unit, name), placement(name, ids.n2))
  }
  for (const service of ['db.service', 'dns.service', 'web@.service']) await judge(node, service, 1)
  node.store.keysRead = 0
  t.match((await jangada('ps db dns')).out, /\ndb .* n2.*\ndns .* n2/)
  t.ok(node.store.keysRead < 100, `${node.store.keysRead} keys`)
  t.match((await jangada('ps db web')).out, /\ndb [^]*199/)
})
