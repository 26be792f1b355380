import t from 'tap'
import { compose, joinLines, type Setup, composeWeb } from './helpers.ts'

t.test(
  'profiles and service names select the services, and dependencies are ordered first',
  (t) => {
    const text = `services:
    web: {image: a, depends_on: [db]}
    db: {image: a}
    debug: {image: a, profiles: [dev]}
    load: {image: a, profiles: [test], links: [db]}`
    const namesWith = (setup: Setup): string =>
      compose(text, setup)
        .plan.services.map(({ name }) => name)
        .join(' ')
    const shell = { COMPOSE_PROFILES: 'other, dev' }
    t.equal(namesWith({}), 'db web')
    t.equal(namesWith({ shell }), 'db web debug')
    t.equal(
      namesWith({ shell, profiles: ['test'] }),
      'db web load',
      '--profile replaces the variable',
    )
    t.equal(namesWith({ profiles: ['*'] }), 'db web debug load')
    t.equal(namesWith({ services: ['load'] }), 'db load')
    t.end()
  },
)

t.test(
  'selecting a service also starts the services that it refers to, and it waits for them',
  async (t) => {
    const planWeb = (keys: string) =>
      compose(`services: {web: {image: a, ${keys}}, db: {image: a}}`, { services: ['web'] })
    for (const keys of [
      'links: ["db:alias"]',
      ...['network_mode', 'pid', 'ipc'].map((key) => `${key}: "service:db"`),
      ...['db', 'db:ro', 'service:db:ro'].map((source) => `volumes_from: ["${source}"]`),
    ]) {
      const { plan, unitFile } = planWeb(keys)
      t.equal(plan.services[0]?.name, 'db', keys)
      t.match(unitFile(), 'DependsOn=shop-db@.service:started', keys)
    }
    const both = planWeb('volumes_from: [db], depends_on: {db: {condition: service_healthy}}')
    t.same(
      both.service().dependencies,
      [{ service: 'db', kind: 'healthy' }],
      'depends_on takes precedence',
    )
    t.match(planWeb('volumes_from: ["container:db"]').errors, {
      length: 1,
      0: /name another service/,
    })
  },
)

t.test('all problems are reported together, each with its line and a remedy', (t) => {
  const { errors, warnings } = compose(`services:
  web:
    image: nginx
    enviroment: {A: a}
    develop: {watch: []}
    x-note: ignored
    ports:
      - 80
      - eighty
    provider: {type: a}`)
  t.match(errors, [
    'compose.yaml:4: services.web.enviroment: Compose has no such key: did you mean environment?',
    'compose.yaml:9: services.web.ports: eighty: expected',
    'compose.yaml:10: services.web.provider: this is not supported',
  ])
  t.match(warnings, ['compose.yaml:5: services.web.develop: this has no effect'])
  t.end()
})

t.test('services that cannot run together are refused', (t) => {
  const on = (zone: string): string =>
    `deploy: {placement: {constraints: [node.labels.zone == ${zone}]}}`
  for (const [first, second, message] of [
    ['depends_on: [b]', 'links: [a]', /depend on each other: a → b → a/],
    ['depends_on: [c]', '', /the project has no service c/],
    [`${on('x')}, pid: "service:b"`, on('y'), /node.labels.zone must be x for a and y for b/],
    ['pid: "service:b"', 'deploy: {mode: global}', /a global service cannot share a namespace/],
  ] as const) {
    t.match(
      joinLines(compose(`services: {a: {image: a, ${first}}, b: {image: a, ${second}}}`).errors),
      message,
    )
  }
  t.end()
})

/** `@` marks where the test inserts an unknown key. */
const mappings = [
  '@',
  'build: {@}',
  'healthcheck: {@}',
  'logging: {@}',
  'deploy: {@}',
  'deploy: {resources: {limits: {@}}}',
  'deploy: {placement: {@}}',
  'deploy: {restart_policy: {@}}',
  'ports: [{target: 80, @}]',
  'volumes: [{type: volume, target: /a, volume: {@}}]',
  'networks: {default: {@}}',
  'env_file: [{path: a, @}]',
  'secrets: [{source: a, @}]',
  'ulimits: {nofile: {soft: 1, hard: 1, @}}',
  'devices: [{source: /dev/a, @}]',
  'blkio_config: {weight_device: [{path: /dev/a, weight: 10, @}]}',
]

t.test('an unknown key is refused at every depth', (t) => {
  for (const keys of mappings)
    t.match(
      joinLines(composeWeb(keys.replace('@', 'unknown: 1')).errors),
      /\.unknown: Compose has no such key/,
      keys,
    )
  t.end()
})

t.test('a value of the wrong shape does not crash the planner', (t) => {
  const keys = `build command configs depends_on deploy devices entrypoint env_file environment extends extra_hosts gpus
    healthcheck labels links logging network_mode networks ports profiles restart secrets ulimits volumes volumes_from`
  const shapes = [
    'null',
    '""',
    '[null, [a], {a: [b]}]',
    '{a: [{}], constructor: 1, __proto__: null}',
  ]
  const texts = shapes.flatMap((shape) => [
    ...keys.split(/\s+/).map((key) => `services: {web: {image: a, ${key}: ${shape}}}`),
    ...['name', 'include', 'networks', 'volumes'].map(
      (key) => `services: {web: {image: a, volumes: ["a:/a"]}}\n${key}: ${shape}`,
    ),
    `services: ${shape}`,
  ])
  t.doesNotThrow(() => texts.map((text) => compose(text)))
  t.end()
})
