import t from 'tap'
import { jobOf, oneOffOf } from '../../../src/core/compose/one-off.ts'
import { placeholders, unitFileOf } from '../../../src/core/compose/unit-file.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import { compose, composeWeb, type Outcome } from './helpers.ts'

const fenced = ({ plan, unitFile }: Outcome): string[] =>
  plan.services.flatMap(({ name }) => (unitFile(name).includes('\nFencing=stop\n') ? name : []))

const file = `services:
  db: {image: a, x-fencing: stop, volumes: ["data:/d"]}
  backup: {image: a, volumes: ["data:/d"]}
  web: {image: a}\nvolumes: {data: }`

t.test('x-fencing of a service applies to its whole group', async (t) => {
  t.same(fenced(compose(file)), ['db', 'backup', 'web'])
  t.same(fenced(compose(file, { spread: true })), ['db', 'backup'])
  t.same(
    fenced(compose(file, { services: ['web'] })),
    ['web'],
    'web is fenced even if db is not selected',
  )
  t.same(fenced(compose(file, { services: ['backup'], spread: true })), ['backup'])
  t.same(fenced(composeWeb('')), [])
})

t.test(
  'x-fencing at the top level is the default for all services except global ones',
  async (t) => {
    const text = `x-fencing: stop\nservices:
    db: {image: a, restart: always}
    web: {image: a, restart: always, x-fencing: keep}
    agent: {image: a, restart: always, network_mode: host, deploy: {mode: global}}`
    t.same([fenced(compose(text)), compose(text).warnings], [['db'], []])
    const grouped = compose(text, { spread: false })
    t.same(fenced(grouped), ['db', 'web'])
    t.match(grouped.warnings, [/web.x-fencing: this has no effect: .* together with db/])
  },
)

t.test('x-fencing is refused if the service must run two containers at once', async (t) => {
  t.match(composeWeb('x-fencing: true').errors, [/expected one of keep, stop/])
  t.match(composeWeb('x-fencing: stop, deploy: {mode: global}').errors, [/on every machine/])
  const startsFirst = 'deploy: {update_config: {order: start-first}}'
  t.match(composeWeb(startsFirst, {}, 'x-fencing: stop').errors, [/order: .* Use stop-first/])
})

t.test('one-off containers and job containers are fenced like their service', async (t) => {
  const { plan, service } = composeWeb('x-fencing: stop')
  const options = { command: [], flags: [], skipsDependencies: false }
  for (const copy of [
    oneOffOf('shop', service(), {
      ...options,
      name: 'x',
      hasTerminal: false,
      entrypoint: undefined,
    }),
    jobOf('shop', service(), { ...options, job: 'x', isAlone: true }),
  ]) {
    const parsed = parseContainerUnit('x@1.service', unitFileOf(plan, copy, placeholders))
    t.equal(parsed.ok && parsed.spec.placement.fencing, 'stop')
  }
})

t.test('x-fencing at the top level of an included file is refused', async (t) => {
  const including = (included: string): Outcome =>
    compose('include: [db.yaml]\nservices: {web: {image: a}}', {
      spread: true,
      files: { 'db.yaml': included },
    })
  t.match(including('x-fencing: stop\nservices: {db: {image: a}}').errors, [
    /^db.yaml:1: x-fencing: .* included file/,
  ])
  t.same(fenced(including('services: {db: {image: a, x-fencing: stop}}')), ['db'])
})

t.test('x-fencing names a time, and a group gets its longest one', async (t) => {
  const text = `x-fencing: {after: 1m}\nservices:
    db: {image: a, x-fencing: {after: 30s}, volumes: ["data:/d"]}
    backup: {image: a, x-fencing: {after: 5s}, volumes: ["data:/d"]}
    web: {image: a}\nvolumes: {data: {}}`
  const times = ({ plan, unitFile }: Outcome) =>
    plan.services.map(({ name }) => /\nFencingTimeout=(.*)/.exec(unitFile(name))?.[1])
  t.same(fenced(compose(text, { spread: true })), ['db', 'backup', 'web'])
  t.same(times(compose(text, { spread: true })), ['30s', '30s', '60s'])
  t.same(times(compose(text, { spread: true, services: ['backup'] })), ['30s'])
  t.same(times(composeWeb('x-fencing: stop')), [undefined])

  const failsOver = compose(text.replace('{}', '{x-failover: true}'), { spread: true })
  t.same([failsOver.errors, times(failsOver)], [[], [undefined, undefined, '60s']])
  t.match(failsOver.warnings.join(), /db.x-fencing.after: this has no effect: x-failover/)

  const sidecar = text.replace('web: {image: a', 'web: {image: a, network_mode: "service:db"')
  t.same(times(compose(sidecar)), ['60s', '60s', '60s'], 'the default counts too')
  t.same(times(compose(sidecar.replace('{}', '{x-failover: true}'))), [undefined, undefined, '30s'])

  t.match(composeWeb('x-fencing: {after: 1s}').errors, [/after: expected a time from 2s to 1h/])
  t.match(composeWeb('x-fencing: {afer: 5s}').errors, [/did you mean after/])
})
