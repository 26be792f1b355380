/** The routes that docs/explanation/security.md grants to strangers and to the lowest scopes. A new one changes that page too. */
import t from 'tap'
import { makeNode } from './fixture.ts'

const { api } = await makeNode()
const routes = api.groups.flatMap(({ prefix, routes: all }) =>
  all.map(({ access, method, url }) => ({ access, method, url: prefix + url })),
)
const urlsOf = (chosen: typeof routes): string[] =>
  [...new Set(chosen.map(({ url }) => url))].toSorted()

t.test('only these routes of the API need no credential', async (t) => {
  t.same(urlsOf(routes.filter(({ access }) => access === 'open')), [
    '/.well-known/acme-challenge/:token',
    '/boot/*',
    '/docs',
    '/docs/*',
    '/grub/*',
    '/health',
    '/metrics',
    '/openapi.json',
    '/status',
    '/v1/enrol',
  ])
})

t.test(
  'below the scope deploy, only a plan and a request to join are more than a read',
  async (t) => {
    const low = routes.filter(({ access }) => ['open', 'monitor', 'read'].includes(access))
    t.same(urlsOf(low.filter(({ method }) => method !== 'GET' && method !== 'HEAD')), [
      '/v1/enrol',
      '/v1/plan',
    ])
  },
)

t.test('credentials, the CA, snapshots, backups and BMCs need the scope admin', async (t) => {
  const subjects = ['/tokens', '/ca/', '/snapshot', '/backup', '/bmc', '/audit', '/admit']
  for (const subject of subjects) {
    const found = routes.filter(({ url }) => url.includes(subject))
    t.same([...new Set(found.map(({ access }) => access))], ['admin'], subject)
  }
})
