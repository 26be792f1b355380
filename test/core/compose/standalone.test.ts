import t from 'tap'
import { planStandalone } from '../../../src/core/compose/standalone.ts'

const plan = (text: string, variables = {}) =>
  planStandalone({
    project: 'shop',
    text,
    variables,
    options: { profiles: [], existingVolumes: new Set() },
  })

t.test('a key that needs another file is refused with its line', async (t) => {
  for (const key of [
    '    build: .',
    '    env_file: [{path: app.env, required: false}]',
    '    extends: {file: compose.yaml, service: web}',
    '    volumes: [./data:/data]',
    '    volumes: ["${PWD}/data:/data"]',
    '    volumes: [~/data:/data]',
    '    security_opt: [seccomp=profile.json]',
    'secrets: {key: {file: /etc/shadow}}',
    'configs: {rules: {file: compose.yaml}}',
    'include: [other.yaml]',
  ]) {
    const use = /^(secrets|configs): \{(\w+)/.exec(key)
    const line = use ? `${use[1]}: [${use[2]}]` : 'init: true'
    const result = plan(`services:\n  web:\n    image: web\n    ${line}\n${key}`)
    t.equal(result.plan, undefined, key)
    t.match(result.errors, [{ line: 5, reason: 'jangada compose up' }], key)
  }
})

t.test('host paths, and services that extend each other, need no other file', async (t) => {
  const text = 'services: {a: {image: "$IMAGE", volumes: [/srv:/srv]}, b: {extends: {service: a}}}'
  const result = structuredClone(plan(text, { IMAGE: 'web:1' }))
  t.same(
    result.plan?.services.map(({ image }) => image),
    ['web:1', 'web:1'],
  )
})

t.test('a service keeps its text as it is written, without the values of variables', async (t) => {
  const web = 'web: &web\n  # The shop.\n  image: "web:${TAG}"\n  command: |\n    serve\n      all'
  const text = `services:\n${web.replaceAll(/^/gm, '  ')}\n\n  # Next.\n  copy: {<<: *web}\nvolumes: {}`
  const services = plan(text, { TAG: 'hunter2' }).plan?.services ?? []
  t.same(
    services.map(({ composeText }) => composeText),
    [web, 'copy: {<<: *web}'],
  )
})

t.test('a text that exceeds the limit of a project is left out', async (t) => {
  const long = (name: string) => `  ${name}:\n    # ${'é'.repeat(10_000)}\n    image: web\n`
  const { services = [] } = { ...plan(`services:\n${long('a')}${long('b')}  c: {image: c}`).plan }
  t.same(
    services.map(({ composeText }) => composeText?.slice(0, 2)),
    ['a:', undefined, 'c:'],
  )
})
