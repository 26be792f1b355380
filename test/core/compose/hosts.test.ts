import t from 'tap'
import { oneOffOf } from '../../../src/core/compose/one-off.ts'
import { placeholders, unitFileOf } from '../../../src/core/compose/unit-file.ts'
import { compose, composeWeb } from './helpers.ts'
import { parseServiceHost } from '../../../src/core/units/sections/service-host.ts'
import { ana } from '../../support/site-routes.ts'

const web = (keys: string, options = {}) =>
  compose(`services: {web: {image: a, restart: always, ${keys}}}`, options)
const hostsOf = (keys: string) =>
  web(keys)
    .unitFile('web')
    .match(/(?<=ServiceHost=).*/g)

t.test(
  'x-hosts spreads the project, and needs a port unless the service names only one',
  async (t) => {
    t.same(hostsOf('x-hosts: [Shop.Example.com:8000, "b.test:81"]'), [
      'shop.example.com:8000',
      'b.test:81',
    ])
    t.same(hostsOf('x-hosts: a.test, expose: [3000, 53/udp]'), ['a.test:3000'])
    t.same(hostsOf('x-hosts: a.test, expose: [80], ports: ["10.0.0.0/24:8080:80"]'), ['a.test:80'])
    for (const keys of ['', 'expose: [1, 2]', 'expose: [1-2]'])
      t.match(web(`x-hosts: a.test, ${keys}`).errors, [/add the port .* as in a.test:8000/], keys)
  },
)

t.test('a bad name is refused with its reason', async (t) => {
  for (const [name, reason] of [
    ['https://a.test', /without "https:/],
    ['a.test:80/api', /without a path/],
    ['*.test:80', /wildcard/],
    ['a.*.b.test:80', /wildcard/],
    ['10.0.0.5:80', /not an address/],
    ['a..test:80', /only letters/],
    ['a`)||Host(`b.test:80', /only letters/],
    ['bücher.test:80', /Punycode/],
    ['shop.test.:80', /leave out the dot/],
    ['a.test:0', /add the port/],
  ] as const)
    t.match(web(`x-hosts: ["${name}"]`).errors, [reason], name)
  t.match(web('x-hosts: ["a.test:1", "a.test:2"]').errors, [/each only once/])
  t.match(web('x-hosts: a.test:80', { spread: false }).errors, [/Use --spread/])
  t.match(web('x-hosts: a.test:80, network_mode: host').errors, [/Remove network_mode/])
})

t.test("no service can join the proxy's network", async (t) => {
  const text = `services: {web: {image: a, networks: [p]}}\nnetworks: {p: {name: jangada-proxy}}`
  t.match(compose(text, { spread: true }).errors, [/jangada-proxy is reserved/])
})

t.test('a container of compose run gets no requests', async (t) => {
  const { plan } = web('x-hosts: a.test:80')
  const options = { command: [], flags: [], hasTerminal: false, skipsDependencies: false }
  const copy = oneOffOf('shop', plan.services[0]!, {
    ...options,
    name: 'run',
    entrypoint: undefined,
  })
  t.notMatch(unitFileOf(plan, copy, placeholders), /ServiceHost/)
})

t.test('the long form has the same keys in the unit file', async (t) => {
  const keys =
    'path: /api, strip-path: yes, allow: [10.0.0.0/8, "fd00::/8"], protocol: grpc, sticky: true'
  t.same(
    hostsOf(
      `expose: [80], x-hosts: [{host: "*.a.test", ${keys}}, {host: b.test, redirect: "https://a.test"}]`,
    ),
    [
      '*.a.test:80,path=/api,strip-path=true,allow=10.0.0.0/8,allow=fd00::/8,protocol=grpc,sticky=true',
      'b.test,redirect=https://a.test',
    ],
  )
})

t.test('a login is a secret that the container does not get', async (t) => {
  const withSecret = (keys: string, users = ana) =>
    composeWeb(
      'x-hosts: [{host: a.test, port: 80, login: staff}]',
      { files: { users } },
      `secrets: {staff: {${keys}}}`,
    )
  t.match(withSecret('file: users').unitFile(), /ServiceHost=a.test:80,login=staff\n/)
  t.notMatch(withSecret('file: users').unitFile(), /--secret/)
  t.match(withSecret('external: true, name: all').unitFile(), /,login=all\n/)
  t.match(withSecret('file: users', 'ana:secret').errors, [/htpasswd -nB/])
})

t.test('a bad key of a route is refused with its reason', async (t) => {
  for (const [keys, reason] of [
    ['logn: staff', /did you mean login/],
    ['login: staff', /staff is not declared/],
    ['login: null', /expected a value/],
    ['allow: []', /expected a value/],
    ...['', '10.0.0.0/33', '010.0.0.1', '1::2::3'].map(
      (each) => [`allow: "${each}"`, /a range such as/] as const,
    ),
    ...['api', '/a/../b', '/a//b', '/a,sticky=true'].map(
      (each) => [`path: "${each}"`, /a prefix/] as const,
    ),
    ['path: [/a, /b]', /only once/],
    ['strip-path: true', /needs a path/],
    ['protocol: tcp', /http, https or grpc/],
    ['redirect: "https://b.test"', /Remove port/],
    ['forward-auth: "https://127.0.0.1/"', /that this project serves/],
  ] as const)
    t.match(web(`x-hosts: [{host: a.test, port: 80, ${keys}}]`).errors, [reason], keys)
  t.match(web('x-hosts: [{host: a.test, redirect: "https://a.test/b"}]').errors, [/its own route/])
})

t.test(
  'no value can have a character that means something to Traefik or in a unit file',
  async (t) => {
    const routes = [
      ['*.a.test:80', 'path=/a/b', 'login=a', 'allow=::1/128', 'forward-auth=https://b.test/a?b=c'],
      ['a.test', 'redirect=https://b.test:8443/a'],
    ]
    const isAccepted = (fields: string[]): boolean => typeof parseServiceHost(fields) !== 'string'
    const variantsOf = (field: string): string[] =>
      '{}`"\'\\$%,()|+ \n'
        .split('')
        .flatMap((character) =>
          Array.from(
            { length: field.length + 1 },
            (_, at) => field.slice(0, at) + character + field.slice(at),
          ),
        )
    for (const fields of routes) {
      t.ok(isAccepted(fields))
      t.same(
        fields.flatMap((field, at) =>
          variantsOf(field).filter((each) => isAccepted(fields.with(at, each))),
        ),
        [],
      )
    }
  },
)
