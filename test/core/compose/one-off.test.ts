import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { jobOf, oneOffOf, type OneOffOptions } from '../../../src/core/compose/one-off.ts'
import type { ServicePlan } from '../../../src/core/compose/plan.ts'
import { placeholders, unitFileOf } from '../../../src/core/compose/unit-file.ts'
import { compose } from './helpers.ts'

const { plan, service } = compose(
  'services: {db: {image: db}, web: {image: web, tty: true, depends_on: [db]}}',
)
const fileWith = (options: Partial<OneOffOptions>): string => {
  const defaults = { name: 'job', command: [], flags: [], entrypoint: undefined }
  const all = { ...defaults, hasTerminal: false, skipsDependencies: false, ...options }
  return unitFileOf(plan, oneOffOf(plan.name, service(), all), placeholders)
}

t.test('a one-off container has a terminal only if its client has one', async (t) => {
  t.notMatch(fileWith({}), '--tty')
  t.match(fileWith({ hasTerminal: true }), '--tty')
})

t.test('with --no-deps, a one-off container does not wait for other services', async (t) => {
  t.match(fileWith({}), 'DependsOn=')
  t.notMatch(fileWith({ skipsDependencies: true }), 'DependsOn=')
})

t.test('a one-off container has the description that "compose down" looks for', async (t) => {
  t.match(fileWith({}), `Project=${plan.name}\n`)
})

t.test('a variable on the command line overrides the same variable in an env_file', async (t) => {
  const { service: web } = compose('services: {web: {image: web, env_file: app.env}}', {
    files: { 'app.env': 'DATABASE=production\nKEY=\'a "$b"\'' },
  })
  const secretsWith = (...variables: string[]): string[][] => {
    const flags = variables.map((value) => ({ name: 'env', value }))
    const options = { command: [], flags, skipsDependencies: false }
    return [
      oneOffOf('shop', web(), { ...options, name: 'a', hasTerminal: false, entrypoint: [] }),
      jobOf('shop', web(), { ...options, job: 'a', isAlone: true }),
    ].map(({ secrets }) => secrets.map(({ value }) => fromUtf8(value)))
  }
  const key = 'KEY="a \\"\\$b\\""\n'
  const both = `DATABASE="production"\n${key}`
  t.strictSame(secretsWith('OTHER=1'), [[both], [both]])
  t.strictSame(secretsWith('DATABASE=test'), [[key], [key]])
  t.strictSame(secretsWith('DATABASE=test', 'KEY='), [[], []])
})

t.test('a one-off container gets its own anonymous volumes, and does not keep them', async (t) => {
  const shop = compose(`
services:
  db: {image: db, volumes: [/shared]}
  web: {image: web, volumes_from: [db], volumes: [/cache, {type: volume, target: /tmp}, "data:/data"]}
volumes: {data: }`)
  const options = { name: 'a', command: [], flags: [], entrypoint: undefined }
  const settings = { ...options, hasTerminal: false, skipsDependencies: false }
  const oneOff = oneOffOf('shop', shop.service(), settings)
  t.same(
    oneOff.flags.flatMap(({ name, value }) => (name === 'volume' ? value : [])),
    [shop.flags('volume')[0], '/cache', '/tmp', 'shop_data:/data'],
  )
  t.notMatch(unitFileOf(shop.plan, oneOff, placeholders), 'KeepAnonymousVolumes')
})

t.test(
  'a one-off container has the labels of the containers, but not of the service',
  async (t) => {
    const { service: web } = compose(
      'services: {web: {image: web, labels: [a=1], deploy: {labels: [b=2]}}}',
    )
    const labelsOf = ({ flags }: ServicePlan): readonly string[] =>
      flags.flatMap(({ value = '' }) => (/\b[ab]=/.test(value) ? value : []))
    t.same(labelsOf(web()), ['a=1', 'deploy.labels.b=2'])
    const options = { command: [], flags: [], skipsDependencies: false, job: 'a', isAlone: true }
    t.same(labelsOf(jobOf('shop', web(), options)), ['a=1'])
  },
)

t.test('a one-off container has no health check, not even that of its image', async (t) => {
  const options = { name: 'a', command: [], flags: [], entrypoint: undefined }
  const settings = { ...options, hasTerminal: false, skipsDependencies: false }
  for (const check of ['{test: "false", interval: 1s}', '{disable: true}', '{}']) {
    const shop = compose(`services: {web: {image: web, healthcheck: ${check}}}`)
    const file = unitFileOf(shop.plan, oneOffOf('shop', shop.service(), settings), placeholders)
    t.same(file.match(/--\S*health\w*/g), ['--no-healthcheck'])
  }
})
