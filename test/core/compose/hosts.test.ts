import t from 'tap'
import { oneOffOf } from '../../../src/core/compose/one-off.ts'
import { placeholders, unitFileOf } from '../../../src/core/compose/unit-file.ts'
import { compose } from './helpers.ts'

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
    ['*.a.test:80', /wildcard/],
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
