import t from 'tap'
import { compose, joinLines } from './helpers.ts'

t.test('a build has its context, its arguments and the images that it needs', (t) => {
  const dockerfile = `# syntax=docker/dockerfile:1
ARG NODE=20
FROM --platform=linux/amd64 node:\${NODE} AS Builder
FROM builder AS tests
FROM scratch
COPY --from=builder /a /a
COPY --from=busybox /bin/sh /sh`
  const { service } = compose(
    `services:
      web: {image: own, build: {context: app, target: tests, args: [NODE=22, FROM_SHELL, UNSET]}}
      worker: {image: own}`,
    {
      files: { 'app/Dockerfile': dockerfile, 'app/.dockerignore': '*.log' },
      shell: { FROM_SHELL: 'a' },
    },
  )
  t.strictSame(service().image, {
    service: 'web',
    imageName: 'own',
    context: {
      kind: 'build',
      path: '/home/ana/shop/app',
      dockerfile,
      ignore: '*.log',
    },
    args: { NODE: '22', FROM_SHELL: 'a' },
    baseImages: ['docker/dockerfile:1', 'node:22', 'busybox:latest'],
    labels: {},
    target: 'tests',
    usesCache: true,
    pullsAlways: false,
  })
  t.strictSame(service('worker').image, service().image, 'another service uses the built image')
  t.end()
})

t.test('a build that cannot run is refused', (t) => {
  for (const [build, message] of [
    ['~/shop', /^$/],
    ['lost', /the directory lost does not exist/],
    ['{dockerfile: Production}', /Production does not exist/],
    ['"https://example.com/a.git"', /clone the repository/],
    ['{ssh: [default]}', /build.ssh: this is not supported: build the image elsewhere/],
  ] as const) {
    const { errors } = compose(`services: {web: {build: ${build}}}`, {
      files: { dockerfile: 'FROM a' },
    })
    t.match(joinLines(errors), message, build)
  }
  t.end()
})

t.test('a build gets a warning if another service builds its base image', (t) => {
  const warningsWith = (dockerfile: string) =>
    compose(
      'services: {base: {image: shop/base, build: base, pull_policy: build}, web: {build: web}}',
      {
        files: { 'base/Dockerfile': 'FROM shop/base', 'web/Dockerfile': dockerfile },
      },
    ).warnings
  t.match(warningsWith('FROM shop/base:latest'), [
    /web.build: .* comes from a registry, not from the build of base/,
  ])
  t.strictSame(warningsWith('FROM shop/base:1'), [])
  t.end()
})

t.test('an extended build without a context uses the directory of the project', (t) => {
  const files = {
    'lib/base.yaml': 'services: {app: {build: {target: app}}}',
    'lib/Dockerfile': 'FROM lib',
    Dockerfile: 'FROM own',
  }
  const { service } = compose('services: {web: {extends: {file: lib/base.yaml, service: app}}}', {
    files,
  })
  t.match(service().image, { baseImages: ['own:latest'] })
  t.end()
})

t.test(
  'a build without a context uses the directory of the project that first defines the build',
  (t) => {
    for (const [included, own, expected] of [
      ['web: {image: a}', 'web: {build: {target: a}}', 'own'],
      ['web: {build: {target: a}}', 'web: {build: {target: b}}', 'lib'],
      ['base: {build: {target: a}}', 'web: {extends: base}', 'lib'],
      ['web: {extends: {file: deep/base.yaml, service: base}}', '', 'lib'],
    ]) {
      const files = {
        'lib/compose.yaml': `services: {${included}}`,
        'lib/deep/base.yaml': 'services: {base: {build: {target: a}}}',
        'lib/Dockerfile': 'FROM lib',
        Dockerfile: 'FROM own',
      }
      const { service } = compose(`include: [lib/compose.yaml]\nservices: {${own}}`, { files })
      t.match(service().image, { baseImages: [`${expected}:latest`] }, `${included}; ${own}`)
    }
    t.end()
  },
)
