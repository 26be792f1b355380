import t from 'tap'
import { compose, joinLines, composeWeb } from './helpers.ts'

t.test('COMPOSE_PROJECT_NAME expands to the project name, wherever that name is set', (t) => {
  const shell = { COMPOSE_PROJECT_NAME: 'shell' }
  for (const [topLevel, setup, name] of [
    ['', {}, 'shop'],
    ['name: "${UNSET:-}"', {}, 'shop'],
    ['name: My.Store', {}, 'mystore'],
    ['name: a', { files: { 'compose.override.yml': 'name: b' } }, 'b'],
    ['name: a', { files: { '.env': 'COMPOSE_PROJECT_NAME=file' } }, 'file'],
    ['name: a', { files: { '.env': 'COMPOSE_PROJECT_NAME=file' }, shell }, 'shell'],
    ['name: a', { shell, load: { projectName: 'flag' } }, 'flag'],
  ] as const) {
    const { plan, flags } = composeWeb('hostname: $COMPOSE_PROJECT_NAME', setup, topLevel)
    t.same([plan.name, ...flags('hostname')], [name, name])
  }
  t.match(
    joinLines(composeWeb('', { load: { projectName: 'A b' } }).errors),
    /not a name for a project/,
  )
  t.end()
})

t.test('variables come from the shell, and then from .env or --env-file', (t) => {
  const setup = {
    files: { '.env': 'A=file\nB=file', one: 'B=one\nC=one', two: 'C=$C-two' },
    shell: { A: 'shell' },
  }
  const userWith = (envFiles: string[]): unknown =>
    composeWeb('user: "$A $B ${C:-}"', { ...setup, load: { envFiles } }).flags('user')
  t.same(userWith([]), ['shell file '])
  t.same(userWith(['one', 'two']), ['shell one one-two'])
  t.same(composeWeb('', { load: { envFiles: ['lost'] } }).errors, [
    'lost:0: the file does not exist',
  ])
  t.end()
})

t.test('COMPOSE_FILE in .env chooses the files, unless --file is given', (t) => {
  const files = {
    '.env': 'COMPOSE_FILE=compose.yaml:production.yaml',
    'production.yaml': 'services: {web: {user: production}}',
    'compose.override.yaml': 'services: {web: {user: development}}',
  }
  t.same(composeWeb('', { files }).flags('user'), ['production'])
  t.same(composeWeb('', { files, load: { files: ['compose.yaml'] } }).flags('user'), [])
  t.end()
})

t.test(
  'an included file has its own directory and .env, and the including file overrides its services',
  (t) => {
    const { service, flags, plan } = compose(
      'include: [db/compose.yaml]\nservices: {db: {user: outer}}',
      {
        files: {
          'db/compose.yaml':
            'name: other\nservices: {db: {image: "postgres:$TAG", user: inner, volumes: ["./init:/init:ro"]}}',
          'db/.env': 'TAG=17',
          'db/init/a.sql': '',
        },
      },
    )
    t.equal(plan.name, 'shop')
    t.match(service('db'), { image: 'postgres:17', blobMounts: [{ displayName: './db/init' }] })
    t.same(flags('user', 'db'), ['outer'])
    t.end()
  },
)

t.test('a service extends a chain of services in another file', (t) => {
  const { container, service } = compose(
    'services: {web: {extends: {file: lib/base.yaml, service: app}, command: [c], environment: [B=own], user: !reset null}}',
    {
      files: {
        'lib/base.yaml': `services:
          root: {image: nginx, user: root, command: [a], volumes: ["./conf:/conf:ro"]}
          app: {extends: root, environment: {A: a, B: b}}`,
        'lib/conf': '',
      },
    },
  )
  const { Cmd, Env, User } = container()
  t.same([Cmd, Env, User], [['c'], ['A=a', 'B=own'], undefined])
  t.equal(service().blobMounts[0]?.displayName, './lib/conf')
  t.end()
})

t.test('cycles and missing targets in include and extends are refused', (t) => {
  for (const [text, message] of [
    [
      'include: [compose.yaml, compose.yaml]',
      /^compose.yaml:0: the file includes or extends itself$/,
    ],
    ['include: [lost.yaml]', /^lost.yaml:0: the file does not exist$/],
    ['services: {a: {extends: b}, b: {extends: a}}', /extends itself/],
    ['services: {a: {extends: {file: compose.yaml, service: a}}}', /^[^\n]*extends itself$/],
    ['services: {a: {extends: b}}', /^compose.yaml:1: extends: this file has no service b$/],
  ] as const)
    t.match(joinLines(compose(text).errors), message, text)
  t.end()
})

t.test('a chain of includes that grows exponentially is refused', (t) => {
  const chain = Array.from(
    { length: 30 },
    (_, at) => [`f${at}`, `include: [f${at + 1}, f${at + 1}]`] as const,
  )
  const files = { ...Object.fromEntries(chain), f30: '' }
  t.match(joinLines(compose('include: [f0]', { files }).errors), /more than 2000 times/)
  t.end()
})

t.test('an included file uses its own .env in environment, env_file and secrets', (t) => {
  const { flags, service } = compose(
    'include: [db/compose.yaml]\nservices: {db: {environment: [OUTER]}}',
    {
      files: {
        'db/compose.yaml': `services: {db: {image: a, environment: [PIN], env_file: db.env, secrets: [pin]}}
secrets: {pin: {environment: PIN}}`,
        'db/.env': 'PIN=1234\nOUTER=inner',
        'db/db.env': 'COPY=$PIN',
      },
    },
  )
  t.same(flags('env', 'db'), ['PIN=1234', 'OUTER'])
  t.same(
    service('db').secrets.map(({ value }) => new TextDecoder().decode(value)),
    ['1234', 'COPY="1234"\n'],
  )
  t.end()
})

t.test('!reset and !override affect only the service or included project that has them', (t) => {
  const base = `services:
    root: {image: nginx, user: root}
    app: {extends: root, user: !reset null, dns: !override [2.2.2.2]}
    whole: !override {image: nginx}`
  for (const [override, expected] of [
    [
      'services: {web: {extends: {file: base, service: app}}}',
      { user: 'a', dns: ['1.1.1.1', '2.2.2.2'] },
    ],
    ['services: {web: {extends: {file: base, service: whole}}}', { user: 'a', dns: ['1.1.1.1'] }],
    ['services: {web: !override {extends: {file: base, service: root}}}', { user: 'root' }],
    ['include: [included]', { user: 'a', dns: ['1.1.1.1', '2.2.2.2'] }],
  ] as const) {
    const included = 'services: {web: {dns: !override [2.2.2.2]}}'
    const files = { base, included, 'compose.override.yaml': override }
    t.strictSame(
      composeWeb('user: a, dns: 1.1.1.1', { files }).merged['web'],
      { image: 'nginx', ...expected },
      override,
    )
  }
  t.end()
})

t.test('a service extends a service of an included file', (t) => {
  const files = { 'lib/base.yaml': 'services: {base: {image: nginx, user: a}}' }
  const { flags } = compose('include: [lib/base.yaml]\nservices: {web: {extends: base}}', { files })
  t.same(flags('user'), ['a'])
  t.end()
})

t.test('shell variables choose the env files and the separator of COMPOSE_FILE', (t) => {
  const files = {
    '.env': 'A=default',
    one: 'A=one',
    two: 'B=two',
    'b.yaml': 'services: {web: {user: b}}',
  }
  for (const [shell, envFiles, user] of [
    [{ COMPOSE_ENV_FILES: 'one,two' }, [], 'one-two'],
    [{ COMPOSE_ENV_FILES: 'one' }, ['two'], '-two'],
    [{ COMPOSE_DISABLE_ENV_FILE: 'true' }, [], '-'],
    [{ COMPOSE_DISABLE_ENV_FILE: 'true' }, ['one'], 'one-'],
    [{ COMPOSE_DISABLE_ENV_FILE: '0' }, [], 'default-'],
    [{ COMPOSE_FILE: 'compose.yaml;b.yaml', COMPOSE_PATH_SEPARATOR: ';' }, [], 'b'],
  ] as const)
    t.same(composeWeb('user: "$A-$B"', { files, shell, load: { envFiles } }).flags('user'), [user])
  t.end()
})

t.test(
  "a service's text has its parts from all files, but not the service that it extends",
  (t) => {
    const files = {
      'compose.override.yaml': 'services: {web: {user: ana}}',
      'base.yaml': 'services: {web: {image: web}}',
    }
    const web = 'web: {extends: {file: base.yaml, service: web}}'
    t.equal(
      compose(`services:\n  ${web}`, { files }).service().composeText,
      `${web}\n\n# compose.override.yaml\nweb: {user: ana}`,
    )
    t.end()
  },
)
