/** Settings that connect the units of a group: networks, shared namespaces and start order. */
import t from 'tap'
import { createdNetworks } from '../../../src/core/units/docker/network-create.ts'
import { dockerRun, refusals, specOf, withFleet, withService } from './helpers.ts'

const unitCreatingNetwork = (words: string, prefix = ''): string =>
  withService(`ExecStartPre=${prefix}/usr/bin/docker network create ${words}`)

t.test('a unit creates a network with the flags of "docker network create"', async (t) => {
  const flags = '--internal --subnet 10.9.0.0/24 --gateway=10.9.0.1 --label team=shop'
  t.match(createdNetworks(specOf(unitCreatingNetwork(`${flags} back`))), [
    {
      acceptsExisting: false,
      network: {
        Name: 'back',
        Driver: 'bridge',
        Internal: true,
        IPAM: { Config: [{ Subnet: '10.9.0.0/24', Gateway: '10.9.0.1' }] },
        Labels: { team: 'shop' },
      },
    },
  ])
  t.match(createdNetworks(specOf(unitCreatingNetwork('back', '-'))), [{ acceptsExisting: true }])
})

t.test('a network that cannot work is refused, with the reason', async (t) => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['', /the name of one network/],
    ['front back', /the name of one network/],
    ['host', /host cannot be the name/],
    ['-d overlay back', /needs Docker Swarm/],
    ['--ingress back', /--ingress: this flag is not supported/],
    ['--label jangada.unit=x back', /reserved for the agent/],
    ['net-%m', /cannot depend on the machine/],
    ['--label host=%H back', /cannot depend on the machine/],
  ]
  for (const [words, reason] of cases)
    t.match(refusals(unitCreatingNetwork(words)).join(), reason, words)
  const afterStop = withService('ExecStopPost=/usr/bin/docker network create back')
  t.match(refusals(afterStop).join(), /only ExecStartPre= can create a network/)
})

t.test('a container has its own names and addresses on each of its networks', async (t) => {
  const networks = ['--network', 'front', '--network', 'name=back,alias=db,ip=10.9.0.5']
  t.has(dockerRun([...networks, '--network-alias', 'www', 'busybox']), {
    HostConfig: { NetworkMode: 'front' },
    NetworkingConfig: {
      EndpointsConfig: {
        front: { Aliases: ['www'] },
        back: { Aliases: ['db'], IPAMConfig: { IPv4Address: '10.9.0.5' } },
      },
    },
  })
})

t.test('a container may use the namespaces of another one', async (t) => {
  t.has(dockerRun(['--network=container:vpn', '--pid=container:app', 'busybox']), {
    HostConfig: { NetworkMode: 'container:vpn', PidMode: 'container:app' },
  })
})

t.test('a JSON health command runs without a shell, but `[ … ]` stays a shell test', async (t) => {
  const cases = {
    '["CMD", "/check", "-q"]': ['CMD', '/check', '-q'],
    '[ "CMD" = "$MODE" ]': ['CMD-SHELL', '[ "CMD" = "$MODE" ]'],
  }
  for (const [command, Test] of Object.entries(cases)) {
    t.has(dockerRun(['--health-cmd', command, 'busybox']), { Healthcheck: { Test } }, command)
  }
})

t.test('Group= and DependsOn= are checked at submit', async (t) => {
  t.equal(specOf(withFleet('Group=shop-%i'), 'web@eu.service').placement.group, 'shop-eu')
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [['Group=a/b'], /use up to 128 letters/],
    [['Group=shop', 'Global=true'], /Group= cannot be used with Global=/],
    [['Group=shop', 'MachineOf=db.service'], /Group= cannot be used with MachineOf=/],
    [['DependsOn=db.service:ready'], /the conditions are started, healthy, completed/],
    [['DependsOn=web.service'], /this is the unit itself/],
  ]
  for (const [lines, reason] of cases) t.match(refusals(withFleet(...lines)).join(), reason)
})
