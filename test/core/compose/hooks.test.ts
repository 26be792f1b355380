import t from 'tap'
import { partsOfProject } from '../../../src/core/compose/describe.ts'
import { isPrivilegedService } from '../../../src/core/compose/project.ts'
import { compose, composeWeb } from './helpers.ts'

const hookLines = (file: string): readonly string[] =>
  file.split('\n').filter((line) => /docker (?:exec|run --rm)|^DependsOn/.test(line))

t.test('hooks become lines of the unit file, with all their keys', async (t) => {
  const { unitFile, plan, service, warnings } = composeWeb(
    `pre_start: [{command: "migrate 'a b'", environment: [A=1, B, C]}, {image: tools, per_replica: true}],
    post_start: [{command: [echo, 5%, $$HOME], user: root, working_dir: /w, privileged: true}],
    pre_stop: [{command: save, environment: {A: 2}}]`,
    { shell: { B: 'shell' } },
  )
  t.same(hookLines(unitFile()), [
    'ExecStartPre=/usr/bin/docker run --rm --volumes-from shop-web-%i --env A=1 --env B=shell --label jangada.instance=1 nginx migrate "a b"',
    'ExecStartPre=/usr/bin/docker run --rm --volumes-from shop-web-%i tools',
    'ExecStartPost=/usr/bin/docker exec --privileged --user root --workdir /w shop-web-%i echo 5%% "$$HOME"',
    'ExecStop=/usr/bin/docker exec --env A=2 shop-web-%i save',
    'DependsOn=shop-web@1.service:started',
  ])
  t.same(warnings, [])
  t.ok(isPrivilegedService(plan, service()))
  const services = [{ name: 'web', file: unitFile(), replicas: 1 }]
  t.match(
    partsOfProject({ services, images: [] }).get('web'),
    /pre_start: tools\npost_start: .*\npre_stop: /,
  )
})

t.test('a hook that names a built image gets that image, or a warning', async (t) => {
  const { unitFile, warnings } = compose(
    `services:
      web: {image: app, build: ., pull_policy: build, pre_start: [{image: app}, {image: tools}]}
      other: {image: tools, build: ., pull_policy: build}`,
    { files: { Dockerfile: '' } },
  )
  t.match(hookLines(unitFile()), [/ image-to-be-built$/, / tools$/])
  t.match(warnings, { length: 1, 0: /pre_start.image: tools is pulled/ })
})

t.test('a hook that cannot run as written gets an error or a warning', async (t) => {
  for (const [keys, problem] of [
    ['post_start: [{user: a}]', { errors: [/post_start: "command" is missing/] }],
    ['pre_stop: [{command: a, image: b}]', { errors: [/pre_stop.image: /] }],
    ['pre_start: [{image: --privileged}]', { errors: [/not the name of an image/] }],
    ['pre_start: [{image: "tools:"}]', { errors: [/not the name of an image/] }],
    ['pre_stop: [{command: a}], stop_grace_period: 0s', { warnings: [/pre_stop: .* no effect/] }],
    ['pre_start: [{command: a}], deploy: {mode: global}', { warnings: [/on every machine/] }],
    ['pre_start: [{command: a}], x-schedule: "@daily"', { warnings: [/runs no hooks/] }],
  ] as const)
    t.match(composeWeb(keys), { errors: { length: 0 }, ...problem }, keys)
})
