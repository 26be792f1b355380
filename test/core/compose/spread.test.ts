import t from 'tap'
import { compose, joinLines, composeWeb } from './helpers.ts'

t.test('a project is spread over several machines if it uses multi-machine features', async (t) => {
  for (const keys of ['scale: 2', 'deploy: {mode: global}', 'deploy: {update_config: {delay: 1s}}'])
    t.ok(composeWeb(keys).plan.isSpread, keys)
  t.ok(composeWeb('', {}, 'networks: {default: {driver: overlay}}').plan.isSpread)
  t.notOk(composeWeb('deploy: {replicas: 1, resources: {limits: {memory: 1G}}}').plan.isSpread)
  t.ok(composeWeb('', { spread: true }).plan.isSpread)
  t.notOk(composeWeb('scale: 2', { spread: false }).plan.isSpread)
})

t.test('a stack stays on one machine if it uses a feature that cannot span machines', async (t) => {
  for (const [keys, networks, reason, isPossible] of [
    ['volumes: ["/var/run/docker.sock:/var/run/docker.sock"]', '{}', /docker.sock/, true],
    ['', '{default: {driver: macvlan}}', /driver macvlan/, false],
    ['networks: {default: {ipv4_address: 10.5.0.5}}', '{}', /fixed address/, false],
  ] as const) {
    const plan = (spread?: true) =>
      composeWeb(`scale: 2, ${keys}`, { spread }, `networks: ${networks}`)
    t.notOk(plan().plan.isSpread)
    t.match(joinLines(plan().warnings), reason)
    t.equal(plan(true).errors.length === 0, isPossible, `--spread with ${reason}`)
  }
})

t.test('a spread service stays inside the overlay if all its networks are internal', async (t) => {
  const plan = (networks: string) =>
    composeWeb(`scale: 2, networks: ${networks}`, {}, 'networks: {front: , back: {internal: true}}')
  t.match(plan('[back]').unitFile(), 'OverlayInternal=true')
  t.same(plan('[back]').warnings, [])
  t.notMatch(plan('[front, back]').unitFile(), 'OverlayInternal')
})

t.test(
  'an unhealthy service is replaced only if it is spread and has a restart policy',
  async (t) => {
    t.match(composeWeb('scale: 2, restart: always').unitFile(), 'RestartUnhealthy=true')
    t.notMatch(composeWeb('scale: 2').unitFile(), 'RestartUnhealthy')
    t.notMatch(composeWeb('restart: always').unitFile(), 'RestartUnhealthy')
  },
)

t.test(
  'by default, a project is spread only if the other projects on its shared network are spread',
  async (t) => {
    const plan = (
      keys: string,
      { isEdgeSpread, spread }: { isEdgeSpread?: boolean; spread?: boolean } = {},
    ) => {
      const otherNetworks =
        isEdgeSpread === undefined ? [] : [{ name: 'edge', isSpread: isEdgeSpread }]
      const outcome = composeWeb(
        keys,
        { otherNetworks, spread },
        'networks: {default: {external: true, name: edge}}',
      )
      return [outcome.plan.isSpread, joinLines(outcome.warnings)]
    }
    t.same(plan('scale: 2'), [true, ''], 'for the first project, only its file matters')
    t.same(plan(''), [false, ''])
    t.same(plan('', { isEdgeSpread: true }), [true, ''])
    t.match(plan('scale: 2', { isEdgeSpread: false }), [
      false,
      /shares edge with a project that runs on one machine/,
    ])
    t.match(plan('scale: 2', { isEdgeSpread: false, spread: true }), [
      true,
      /a project on edge is not spread/,
    ])
    t.match(plan('', { isEdgeSpread: true, spread: false }), [
      false,
      /a project on edge is spread, and cannot reach this one/,
    ])
  },
)

t.test('a proxy that reads container labels gets the cluster-wide Docker socket', async (t) => {
  const socketOf = (keys: string) => {
    const file = `services: {web: {${keys}, volumes: ["/var/run/docker.sock:/tmp/docker.sock:ro"]}}`
    const { service, flags } = compose(file, { spread: !keys.includes('plain') })
    return service().clusterSocket ?? flags('volume').join()
  }
  for (const keys of [
    'image: traefik',
    'image: "r.test/x/traefik:v3"',
    'image: a, x-cluster-socket: true',
  ])
    t.equal(socketOf(keys), '/tmp/docker.sock', keys)
  for (const keys of [
    'image: traefik/whoami',
    'image: traefik, x-cluster-socket: false',
    'image: traefik, network_mode: host',
    'image: "traefik:plain"',
  ])
    t.equal(socketOf(keys), '/var/run/docker.sock:/tmp/docker.sock:ro', keys)
  const stack = composeWeb(
    'scale: 2, x-cluster-socket: true, volumes: ["/run/docker.sock:/run/docker.sock"]',
  )
  t.match(stack.unitFile(), 'ClusterSocket=/run/docker.sock')
  t.same(stack.warnings, [])
})

t.test(
  'a stack is spread even if docker.sock is mounted by a service that is restricted to Swarm managers',
  async (t) => {
    const planOf = (image: string, constraint: string) =>
      compose(`services:
  web: {image: a, ports: ["80:80"], deploy: {replicas: 5}}
  monitor: {image: ${image}, volumes: ["/var/run/docker.sock:/var/run/docker.sock"],
    deploy: {placement: {constraints: [${constraint}]}}}`)
    const stack = planOf('dockersamples/visualizer', 'node.role == manager')
    t.ok(stack.plan.isSpread)
    t.equal(stack.service('web').replicas, 5)
    t.match(joinLines(stack.warnings), /monitor sees only the containers of its own machine/)
    t.notOk(planOf('nginxproxy/nginx-proxy', 'node.hostname == n1').plan.isSpread)
    t.notOk(planOf('tecnativa/docker-socket-proxy', 'node.role == manager').plan.isSpread)
  },
)

t.test(
  'an error about conflicting constraints suggests --spread only if spreading resolves the conflict',
  async (t) => {
    const errorsOf = (constraint: string, volume = 'other', topLevel = '') =>
      compose(`services:
  proxy: {image: a/docker-socket-proxy, volumes: ["/var/run/docker.sock:/var/run/docker.sock", "data:/d"],
    deploy: {placement: {constraints: [node.hostname == n1]}}}
  web: {image: a, volumes: ["${volume}:/d"], deploy: {placement: {constraints: [${constraint}]}}}
volumes: {data: {}, other: {}}
${topLevel}`).errors
    for (const constraint of ['node.hostname == n2', 'node.hostname != n1']) {
      t.match(errorsOf(constraint), [/\. To run them on different machines, use --spread$/])
      const sharingVolume = errorsOf(constraint, 'data')
      const withIpv6 = errorsOf(constraint, 'other', 'networks: {default: {enable_ipv6: true}}')
      for (const errors of [sharingVolume, withIpv6]) {
        t.equal(errors.length, 1)
        t.notMatch(joinLines(errors), '--spread')
      }
    }
  },
)

t.test('a stack whose proxy would miss containers stays on one machine', async (t) => {
  const socket = 'volumes: ["/var/run/docker.sock:/var/run/docker.sock"]'
  const planOf = (services: string) =>
    compose(`services: {${services}}\nnetworks: {h: {external: true, name: host}}`)
  for (const labels of ['labels: [a]', 'label_file: a']) {
    const vpn = planOf(
      `web: {image: traefik, ${socket}, scale: 2}, app: {image: a, network_mode: host, ${labels}}`,
    )
    t.match(joinLines(vpn.warnings), /one machine, because a proxy could not find app/)
  }
  const relayed = planOf(`web: {image: a/docker-socket-proxy, ${socket}, deploy: {mode: global}}`)
  t.notOk(relayed.plan.isSpread)
  const onHost = planOf(`web: {image: traefik, ${socket}, networks: [h], deploy: {mode: global}}`)
  t.equal(
    onHost.service().clusterSocket,
    undefined,
    'a proxy outside the overlay gets the socket of the local engine',
  )
})

t.test(
  'published ports are forwarded by every machine, unless they are specific to one machine',
  async (t) => {
    const ports =
      '["80:8000", "127.0.0.1:81:81", "10.0.0.1:82:82", 83, {target: 84, published: 84, mode: host}]'
    const spread = composeWeb(`scale: 2, ports: ${ports}`)
    t.same(spread.service().servicePorts, ['80:8000', '127.0.0.1:81:81', '10.0.0.1:82:82'])
    t.same(spread.flags('publish'), ['83', '84:84/tcp'])
    t.match(composeWeb('ports: ["80:80"]').unitFile(), 'ForwardPorts=true')
    t.notMatch(
      composeWeb('ports: [{target: 84, published: 84, mode: host}]').unitFile(),
      'ForwardPorts',
    )
  },
)

t.test(
  'services that share a volume or a namespace stay together, even if only some are deployed',
  async (t) => {
    const file = `services:
  a: {image: a, volumes: ["one:/1", "./conf:/c:ro"]}
  b: {image: a, volumes: ["two:/2"]}
  c: {image: a, volumes: ["one:/1", "two:/2"]}
  d: {image: a, network_mode: "service:e", volumes: ["./conf:/c:ro"]}
  e: {image: a}
  f: {image: a, volumes: ["./conf:/c:ro"]}
volumes: {one: , two: }`
    const setup = { spread: true, files: { conf: 'x' } }
    const groups = ['a', 'b', 'c', 'd', 'e', 'f'].map(
      (name) => compose(file, setup).service(name).group,
    )
    t.same(groups, ['shop-a', 'shop-a', 'shop-a', 'shop-d', 'shop-d', undefined])
    t.equal(compose(file, { ...setup, services: ['b'] }).service('b').group, 'shop-a')
  },
)

t.test('a unit file has the times of an update only if the Compose file sets one', async (t) => {
  const fileWith = (keys: string) => composeWeb(`deploy: {update_config: {${keys}}}`).unitFile()
  t.notMatch(fileWith('parallelism: 2'), /UpdateDelay|UpdateMonitor/)
  t.match(fileWith('monitor: 5s'), 'UpdateDelay=5000ms')
  t.match(fileWith('delay: 9s'), 'UpdateDelay=9000ms\nUpdateMonitor=5000ms')
})

t.test('start-first is used where two containers can run side by side', async (t) => {
  const keys = 'ports: ["80:80"], deploy: {update_config: {order: start-first}}'
  t.match(composeWeb(keys).unitFile(), 'UpdateOrder=start-first')
  t.notMatch(
    composeWeb(keys).unitFile(),
    'KeepAnonymousVolumes',
    'anonymous volumes are not kept, because the old and the new container would share them',
  )
  t.match(joinLines(composeWeb(keys, { spread: false }).warnings), /cannot publish the same port/)
})
