import t from 'tap'
import { compose, joinLines, composeWeb } from './helpers.ts'

t.test(
  'a service name, its container name and its links become aliases on the project network',
  (t) => {
    const { container, unitFile } = compose(`services:
    web: {image: a, links: ["db:sql"]}
    db: {image: a, container_name: one-db}`)
    t.same(container('db').NetworkingConfig, {
      EndpointsConfig: { shop_default: { Aliases: ['db', 'one-db', 'sql', 'shop-db-1'] } },
    })
    t.match(unitFile(), /^ExecStartPre=\/usr\/bin\/docker network create shop_default$/m)
    t.end()
  },
)

t.test('a service joins its networks in the order of their priority', (t) => {
  const { container, service } = composeWeb(
    'networks: {front: null, back: {priority: 5, ipv4_address: 10.1.0.2}}',
    {},
    'networks: {front: {driver: overlay}, back: {internal: true, ipam: {config: [{subnet: 10.1.0.0/24, aux_addresses: {nas: 10.1.0.9}}]}}}',
  )
  t.same(
    service().networks.map(({ words }) => words.join(' ')),
    ['--internal --subnet=10.1.0.0/24 --aux-address=nas=10.1.0.9 shop_back', 'shop_front'],
  )
  t.has(container().NetworkingConfig, {
    EndpointsConfig: { shop_back: { IPAMConfig: { IPv4Address: '10.1.0.2' } } },
  })
  t.end()
})

t.test('projects that share a network form one placement group', (t) => {
  t.equal(
    composeWeb('networks: [edge]', {}, 'networks: {edge: {external: true}}').service().group,
    'edge',
  )
  t.equal(composeWeb('networks: [edge]', {}, 'networks: {edge: null}').service().group, 'shop')
  t.end()
})

t.test('a network named in network_mode is created on first use', (t) => {
  t.match(composeWeb('network_mode: lab').unitFile(), /^ExecStartPre=-.* network create lab$/m)
  t.notMatch(composeWeb('network_mode: host').unitFile(), 'network create')
  t.end()
})

t.test(
  'a service that joins the network namespace of another service restarts with that service',
  (t) => {
    const { container, unitFile } = compose(
      'services: {web: {image: a, network_mode: "service:vpn"}, vpn: {image: a}}',
    )
    t.equal(container().HostConfig?.NetworkMode, 'container:shop-vpn-1')
    t.match(unitFile(), /^BindsTo=shop-vpn@1.service$/m)
    t.end()
  },
)

t.test('each form of a port is published', (t) => {
  for (const [text, shown] of [
    ['80', 'any->80/tcp'],
    ['"53:53/udp"', '53->53/udp'],
    ['"10.0.0.1:8000-8001:80-81"', '10.0.0.1:8000-8001->80-81/tcp'],
    ['{target: 80}', 'any->80/tcp'],
    ['{target: 80, published: "81", host_ip: "::", mode: host}', ':::81->80/tcp'],
  ] as const)
    t.same(composeWeb(`ports: [${text}]`).service().ports, [shown], text)
  t.end()
})

t.test('a port or a link that cannot work as written gets a warning', (t) => {
  for (const [keys, message] of [
    ['ports: ["127.0.0.1:81:80"]', /is the machine that runs the service/],
    ['network_mode: host, ports: ["81:80"]', /ports: this has no effect/],
    ['network_mode: bridge, links: [db]', /gives no name/],
    ['ports: ["5432:80"]', /web publishes 5432\/tcp already/],
  ] as const) {
    const { warnings } = compose(
      `services: {web: {image: a, ${keys}}, db: {image: a, ports: ["5432:5432"]}}`,
    )
    t.match(joinLines(warnings), message, keys)
  }
  t.end()
})

t.test('a repeated port is published once, in its last form', (t) => {
  for (const [ports, expected] of [
    ['"80:80", "0.0.0.0:80:80"', ['0.0.0.0:80:80']],
    ['"80-82:90-92", "81:91"', ['80-82:90-92']],
    ['"81:91", "80-82:90-92"', ['80-82:90-92']],
    ['"80-82:90-92", "85:91", "81:91/udp", "91"', ['80-82:90-92', '85:91', '81:91/udp', '91']],
  ] as const)
    t.same(composeWeb(`ports: [${ports}]`).flags('publish'), expected, ports)
  const { service } = composeWeb('ports: ["80:80", {target: 80, published: 80, mode: host}]', {
    spread: true,
  })
  t.same(service().servicePorts, [], 'mode: host keeps the port closed on the other machines')
  t.end()
})

t.test('an IPv6 address of a port needs no brackets', (t) => {
  t.same(composeWeb('ports: ["::1:6000:6000", "[::1]:1:1", "::2"]').flags('publish'), [
    '[::1]:6000:6000',
    '[::1]:1:1',
    '::2',
  ])
  t.end()
})

t.test('network_mode may be combined with an empty list of networks', (t) => {
  t.same(composeWeb('network_mode: host, networks: []').flags('network'), ['host'])
  t.end()
})

t.test('a spread service has the names of Compose and Swarm, and a virtual address', async (t) => {
  const fileOf = (keys: string) => composeWeb(keys, { spread: true }).unitFile()
  const file = fileOf('container_name: front, hostname: "slot-{{.Task.Slot}}"')
  t.match(file, /^OverlayNetwork=shop_default:web,front,shop_web,shop-web$/m)
  t.match(file, /^EndpointMode=vip$/m)
  t.notMatch(fileOf('deploy: {endpoint_mode: dnsrr}'), 'EndpointMode')
  t.notMatch(fileOf('network_mode: host'), 'EndpointMode')
})

t.test('a stack on one machine keeps the names that it has in Swarm', async (t) => {
  const { container, warnings } = composeWeb('deploy: {endpoint_mode: vip}')
  const names = ['web', 'shop_web', 'shop-web']
  const tasks = names.map((each) => `tasks.${each}`)
  t.same(container().NetworkingConfig?.EndpointsConfig, {
    shop_default: { Aliases: ['web', 'shop-web-1', 'shop_web', 'shop-web', ...tasks] },
  })
  t.same(warnings, [])
})

t.test('{{.Task.Name}} is a name that resolves to the container', async (t) => {
  const keys = 'environment: {TASK: "{{.Task.Name}}"}'
  t.match(composeWeb(`${keys}, scale: 2`).unitFile(), '--env TASK=%p-%i ')
  t.match(composeWeb(`${keys}, deploy: {mode: global}`).unitFile(), '--env TASK=%p ')
})

t.test('a port of a spread service can be limited to an address or a subnet', async (t) => {
  const ports = `ports: ["10.0.0.5:80:80", "10.1.0.0/24:80:80", {target: 81, published: 81, host_ip: 10.2.0.0/16}]`
  const { service, warnings } = composeWeb(ports, { spread: true })
  t.same(service().servicePorts, ['10.0.0.5:80:80', '10.1.0.0/24:80:80', '10.2.0.0/16:81:81/tcp'])
  t.same(service().ports, [
    '*10.0.0.5:80->80/tcp',
    '*10.1.0.0/24:80->80/tcp',
    '*10.2.0.0/16:81->81/tcp',
  ])
  t.same(warnings, [])
  t.match(composeWeb('ports: ["10.1.0.0/24:80:80"]').errors, [/a subnet needs --spread/])
  t.match(composeWeb('scale: 2, ports: ["10.1.0.1/24:80:80"]').errors, [/expected an IPv4 address/])
  const both =
    'services: {a: {image: a, ports: ["10.0.0.5:80:80"]}, b: {image: a, ports: ["10.0.0.6:80:80"]}}'
  t.match(compose(both, { spread: true }).warnings, [/a publishes \*:80\/tcp already/])
})
