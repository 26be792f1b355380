/**
 * Faults on a host whose units are running, tested on four hosts with real Docker engines. There are three faults: a
 * reloaded firewall, an unmounted disk, and an engine that hangs while the agent is healthy. For the hang, SIGSTOP
 * pauses either dockerd or only containerd. In the second case, dockerd still answers a ping.
 */
import t from 'tap'
import type { StatusReport } from '../../../src/node/api/status/response-schemas.ts'
import { containerStarts } from '../../../rack/demo/cluster-steps.ts'
import { inspectContainerStart, listUnitContainers } from '../../../rack/host/engine.ts'
import { jangada, waitForStatus, votersOf } from '../../../rack/demo/expected-state.ts'
import { UnitClient, unitFile } from '../../scenarios/unit-client.ts'
import { pauseService, startRack, waitFor, waitForLeader } from '../../scenarios/rack-fixture.ts'
import { withoutLoadConditions } from '../../support/host-conditions.ts'

t.setTimeout(600_000)

const hosts = ['n1', 'n2', 'n3', 'n4']
const metadata = Object.fromEntries(hosts.map((hostname) => [hostname, { hostname }]))
const rack = await startRack(t, { hosts: hosts.length, cluster: { metadata } })
await waitForStatus(rack, 'n1', 'three voters', (status) => votersOf(status).length === 3)
const leader = await waitForLeader(rack, 'n1')
const client = new UnitClient(rack, leader)
/**
 * The tests make three different engines hang: on `faultyHost`, on `hostWithHungDockerd` and on the leader.
 * If the same engine hung twice, it would take twice as long to count as healthy again.
 */
const [faultyHost = '', hostWithoutRules = '', hostWithHungDockerd = ''] = hosts.filter(
  (name) => name !== leader,
)
const othersThan = (...some: string[]): string[] => hosts.filter((name) => !some.includes(name))

function conditionsOf({ machines }: StatusReport, host: string): string[] {
  const conditions = machines.find(({ name }) => name === host)?.conditions ?? []
  return withoutLoadConditions(conditions).map(({ type }) => type)
}

const shell = (host: string, script: string): Promise<string> =>
  rack.sh(host, ['bash', '-ec', script], { timeoutMs: 60_000 })

const waitUntilEngineNotReady = (host: string): Promise<StatusReport> =>
  waitForStatus(rack, leader, `${host} has the condition EngineReady=false`, (status) =>
    conditionsOf(status, host).includes('EngineReady'),
  )
const waitUntilEngineReady = (host: string): Promise<StatusReport> =>
  waitForStatus(
    rack,
    leader,
    `${host} is healthy again`,
    (status) => !conditionsOf(status, host).includes('EngineReady'),
  )

const findPortRule = `iptables -t nat -S | grep -- '--dport 8080 '`

await t.test('a unit publishes a port, and the firewall of its host is reloaded', async (t) => {
  const flags = '--pull never -p 8080:80 -p 40000:81'
  await client.start(
    'web.service',
    unitFile(`MachineMetadata=hostname=${hostWithoutRules}`, { flags }),
  )
  await client.waitUntilUnitsRunExactlyOnce(['web.service'])
  t.match(await shell(hostWithoutRules, findPortRule), /DNAT/)
  const reserved = await waitFor(rack, 'a port is reserved', async () => {
    const ports = await shell(hostWithoutRules, 'cat /proc/sys/net/ipv4/ip_local_reserved_ports')
    return ports.trim() !== '' && ports
  })
  t.match(reserved, /\b40000\b/, 'no outgoing connection uses the port while the unit restarts')
  // The host takes a minute to report the missing rules, so a later test checks the report.
  await shell(hostWithoutRules, 'nft flush ruleset')
})

await t.test(
  'a unit waits until its data disk is mounted, instead of starting with empty data',
  async (t) => {
    const mount = 'mount -o loop /run/data.img /srv/data'
    await shell(
      faultyHost,
      `truncate -s 32M /run/data.img; mkfs.ext4 -q /run/data.img; mkdir -p /srv/data; ${mount}`,
    )
    const flags = '--pull never -v /srv/data/db:/db'
    await client.start('db.service', unitFile(`MachineMetadata=hostname=${faultyHost}`, { flags }))
    await client.waitUntilUnitsRunExactlyOnce(['db.service'])
    await client.waitUntilActive('db.service')
    await jangada(rack, leader, 'stop', 'db')
    await shell(faultyHost, 'umount /srv/data')
    await client.start('db.service')
    await waitForStatus(rack, leader, 'the host reports the missing mount', (status) =>
      conditionsOf(status, faultyHost).includes('MountMissing'),
    )
    const row = await client.waitForRow('db.service', 'waits', ({ message }) =>
      /waits until/.test(message),
    )
    t.match(row, { message: /waits until \/srv\/data is mounted/ })
    t.equal(
      await shell(faultyHost, 'ls -A /srv/data'),
      '',
      'nothing is written to the unmounted mount point',
    )
    await shell(faultyHost, mount)
    await client.waitUntilUnitsRunExactlyOnce(['db.service'])
    await client.destroy('db.service')
    await waitForStatus(
      rack,
      leader,
      'the host has no condition',
      (status) => conditionsOf(status, faultyHost).length === 0,
    )
    await shell(faultyHost, 'umount /srv/data; rmdir /srv/data')
  },
)

await t.test(
  'a unit whose container exits while the engine hangs starts on another host',
  async (t) => {
    await client.start('ends.service', unitFile(`Prefer=hostname=${faultyHost}:100`))
    await client.start('stays.service', unitFile(`Prefer=hostname=${faultyHost}:100`))
    const hostsOf = await client.waitUntilUnitsRunExactlyOnce(['ends.service', 'stays.service'])
    t.same([hostsOf('ends.service'), hostsOf('stays.service')], [faultyHost, faultyHost])
    await waitForStatus(rack, leader, 'both units are reported as active', ({ units }) =>
      units.every(({ active }) => active === 'active'),
    )
    const initPid = await rack.initPid(faultyHost)
    const containers = await listUnitContainers(initPid)
    const { id = '' } = containers.find(({ unit }) => unit === 'ends.service') ?? {}
    const { pid } = await inspectContainerStart(initPid, id)
    await pauseService(rack, faultyHost, 'docker')
    try {
      await waitUntilEngineNotReady(faultyHost)
      await rack.exec(faultyHost, ['kill', '-9', String(pid)])
      await client.waitUntilUnitsRunExactlyOnce(['ends.service'], othersThan(faultyHost))
    } finally {
      await rack.signalService(faultyHost, 'docker', 'CONT')
    }
    const after = await client.waitUntilUnitsRunExactlyOnce(['ends.service', 'stays.service'])
    t.equal(after('stays.service'), faultyHost, 'the unit that kept running was not moved')
    await client.destroy('ends.service', 'stays.service')
  },
)

/** Both services hang at once to save time: a condition takes 20 s to be raised and 10 s to clear. */
const hangs = [
  { service: 'docker', host: hostWithHungDockerd },
  { service: 'containerd', host: leader },
] as const
const hungHosts = hangs.map(({ host }) => host)

/** For each of `hungHosts`, starts a unit that prefers that host. Resolves with the names of the units. */
const startForEachHungHost = (prefix: string): Promise<string[]> =>
  Promise.all(
    hungHosts.map(async (host) => {
      const name = `${prefix}-${host}.service`
      await client.start(name, unitFile(`Prefer=hostname=${host}:100`))
      return name
    }),
  )

await t.test('while dockerd or containerd hangs, new units go to other hosts', async (t) => {
  const old = await startForEachHungHost('old')
  t.same(old.map(await client.waitUntilUnitsRunExactlyOnce(old)), hungHosts)
  await waitForStatus(rack, leader, 'all units are reported as active', ({ units }) =>
    units.every(({ active }) => active === 'active'),
  )
  const before = await containerStarts(rack, hosts)
  const moved: string[] = []
  try {
    for (const { host, service } of hangs) await pauseService(rack, host, service)
    // The leader does not know yet that the engines hang, so it places the units on the preferred hosts.
    moved.push(...(await startForEachHungHost('early')))
    for (const host of hungHosts) await waitUntilEngineNotReady(host)
    const machines = await jangada(rack, leader, 'machines')
    for (const host of hungHosts) t.match(machines, new RegExp(`${host} +ready, EngineReady=false`))
    await client.waitUntilUnitsRunExactlyOnce(moved, othersThan(...hungHosts))
    const late = await startForEachHungHost('late')
    moved.push(...late)
    await client.waitUntilUnitsRunExactlyOnce(late, othersThan(...hungHosts))
    for (const name of late) {
      const reasons = await client.why(name)
      const refusals = reasons.filter((reason) =>
        /container engine .* does not answer/.test(reason),
      )
      t.ok(refusals.length >= hangs.length, reasons.join('; '))
    }
  } finally {
    for (const { host, service } of hangs) await rack.signalService(host, service, 'CONT')
  }
  for (const host of [faultyHost, ...hungHosts]) await waitUntilEngineReady(host)
  const back = await startForEachHungHost('back')
  t.same(back.map(await client.waitUntilUnitsRunExactlyOnce([...back, ...old])), hungHosts)
  await client.waitUntilUnitsRunExactlyOnce(moved)
  const after = await containerStarts(rack, hosts)
  for (const [id, text] of before) t.equal(after.get(id), text, 'the container was not touched')
  await client.destroy(...old, ...moved, ...back)
})

await t.test(
  'a host without firewall rules reports this, and a restart of its engine restores the rules',
  async (t) => {
    await waitForStatus(
      rack,
      leader,
      `${hostWithoutRules} reports the missing rules`,
      ({ machines }) => {
        const { conditions = [] } = machines.find(({ name }) => name === hostWithoutRules) ?? {}
        return conditions.some(({ type }) => type === 'NetworkUnavailable')
      },
    )
    t.equal((await rack.exec(hostWithoutRules, ['bash', '-c', findPortRule])).code, 1)
    await rack.signalService(hostWithoutRules, 'docker', 'TERM')
    const hasRule = async (): Promise<boolean> =>
      (await rack.exec(hostWithoutRules, ['bash', '-c', findPortRule])).code === 0
    await waitFor(rack, 'its port is published again', hasRule, 500)
    await client.destroy('web.service')
  },
)
