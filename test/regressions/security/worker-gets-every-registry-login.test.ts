/** A voter opened a registry's login for a worker if the text of any unit file there contained the registry's name. */
import t from 'tap'
import { units } from '../../../src/core/records/keyspace.ts'
import { pullsFrom } from '../../../src/node/enrol/registries.ts'
import { ids, placement, unitFile } from '../../node/api/fixture.ts'
import { LocalStore } from '../../support/local-store.ts'

const all = ['docker.io', 'a.example', 'a.example:5000', 'b.example']

/** The registries whose logins a worker gets for a unit with this file. */
async function loginsFor(file: string): Promise<readonly string[]> {
  const store = new LocalStore()
  const name = 'web.service'
  const record = { v: 1, name, file, hash: file, desired: 'launched', submittedMs: 1 } as const
  store.put(units.put(record, name), placement(name, ids.n2))
  const allowed = await Promise.all(all.map((registry) => pullsFrom(store, ids.n2, registry)))
  return all.filter((_, at) => allowed[at])
}

const withFile = 'EnvironmentFile=/etc/web.env\n'

t.test('a worker gets no login for a registry that a unit only mentions', async (t) => {
  const mentions = '# EnvironmentFile\n[Unit]\nDescription=Not from b.example\n'
  t.same(await loginsFor(unitFile('a.example:5000/web', mentions)), ['a.example:5000'])
  t.same(await loginsFor(unitFile('-e FROM=b.example busybox')), ['docker.io'])
  t.same(await loginsFor('[Service]\nExecStart=/opt/b.example/agent\n'), [])
})

t.test('a worker gets the logins for the images that a unit runs and pulls', async (t) => {
  const pull = 'Environment=FROM=b.example\nExecStartPre=/usr/bin/docker pull ${FROM}/tool\n'
  t.same(await loginsFor(unitFile('a.example/web:%H', pull)), ['a.example', 'b.example'])
  t.same(await loginsFor('[Container]\nImage=a.example/web\n'), ['a.example'])
})

t.test('an environment file opens all registries only if it can choose one', async (t) => {
  t.same(await loginsFor(unitFile('a.example/web:${TAG}', withFile)), ['a.example'])
  t.same(await loginsFor(unitFile('redis:${TAG}', withFile)), ['docker.io'])
  t.same(await loginsFor(unitFile('--env-file /etc/web.env a.example/web')), ['a.example'])
  for (const image of ['${IMAGE}', '${FROM}/web', 'a.example:${PORT}/web', '$FLAGS busybox'])
    t.same(await loginsFor(unitFile(image, withFile)), all, image)
  t.same(await loginsFor(unitFile('${COREOS_PRIVATE_IPV4}:5000/web')), [])
})
