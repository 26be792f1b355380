/**
 * The router accepts any text as a path parameter, even text that is invalid in a store key. So each handler must cope
 * with such names.
 */
import t from 'tap'
import { makeNode } from './fixture.ts'

const names = ['', 'a%2Fb', '%00', 'x'.repeat(2000)]

t.test('no name in a path causes an internal error', async (t) => {
  const { api, ask } = await makeNode()
  const routes = api.groups.flatMap(({ prefix, routes: own }) =>
    own.map(({ method, url }) => ({ method, url: prefix + url })),
  )
  const withNames = routes.filter(({ url }) => url.includes('/:'))
  const failures: string[] = []
  for (const { method, url } of withNames) {
    for (const name of names) {
      const body = method === 'GET' || method === 'DELETE' ? undefined : {}
      const { status } = await ask(method, url.replaceAll(/:\w+/g, name), body)
      if (status === 500) failures.push(`${method} ${url} with "${name.slice(0, 9)}"`)
    }
  }
  t.ok(withNames.length > 40, 'the routes were found')
  t.same(failures, [])
})
