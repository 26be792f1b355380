/** A floating address in network namespaces: three machines with one container each, and a client. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import t from 'tap'
import type { OverlayTables } from '../../../src/base/network/overlay.ts'
import {
  addAddress,
  connectClient,
  makeNamespace,
  untilLinkRuns,
} from '../../node/boot/namespaces.ts'
import type { Call } from './floating-process.ts'
import { clientProgram, serverProgram, startProgram } from '../../support/open-connections.ts'

const address = '10.77.0.50'

const shell = (namespace: string, script: string): string =>
  execFileSync('ip', ['netns', 'exec', namespace, 'sh', '-ec', script], { encoding: 'utf8' })

const inside = (namespace: string): readonly string[] => ['ip', 'netns', 'exec', namespace]

const lan = makeNamespace(t)
shell(lan, 'ip link add switch up type bridge')
const macOf = (number: number): string => `02:00:00:00:00:0${number}`
async function plugIn(number: number): Promise<string> {
  const namespace = connectClient(t, lan, `n${number}`)
  shell(lan, `ip link set n${number} master switch`)
  shell(namespace, `ip link set eth0 address ${macOf(number)}`)
  addAddress(namespace, 'eth0', `10.77.0.${number}/24`)
  await untilLinkRuns(lan, `n${number}`)
  await untilLinkRuns(namespace, 'eth0')
  return namespace
}

async function startMachine(number: number) {
  const namespace = await plugIn(number)
  const directory = mkdtempSync(path.join(os.tmpdir(), 'jangada-floating-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const program = path.join(import.meta.dirname, 'floating-process.ts')
  const call: (...args: Call) => Promise<unknown> = startProgram(
    t,
    inside(namespace),
    program,
    directory,
  )
  const ask = (method: Exclude<Call[0], 'apply' | 'restore'>, about = address) =>
    call(method, about)
  return { number, namespace, call, ask, mac: macOf(number) }
}

const [first, second, third, outside] = await Promise.all([
  startMachine(1),
  startMachine(2),
  startMachine(3),
  plugIn(9),
])

/** The MAC addresses that answer the client's ARP request. */
const responders = (): readonly string[] =>
  shell(outside, `busybox arping -b -c 1 -w 1 -I eth0 ${address} || true`).match(
    /(?<=\[)[\w:]+/g,
  ) ?? []
const clientEntry = (): string => shell(outside, `ip neighbour show ${address}`)

await t.test(
  'a machine answers for an address from when it takes it until it releases it',
  async (t) => {
    t.same(await first.ask('subnets'), ['10.77.0.0/24'])
    t.same(await second.ask('probe'), { ownMac: second.mac })
    t.equal(await first.ask('take'), null)
    t.same(await first.ask('held'), [address])
    t.same(await first.ask('subnets'), ['10.77.0.0/24'])
    t.same(await second.ask('probe'), { ownMac: second.mac, otherMac: first.mac })
    t.same(await first.ask('probe'), { ownMac: first.mac }, 'a holder does not find itself')
    for (const title of ['released', 'released again'])
      t.equal(await first.ask('release'), null, title)
    t.same(await first.ask('held'), [])
    t.same(await second.ask('probe'), { ownMac: second.mac })
  },
)

await t.test("a probe finds other hosts and the machine's own address", async (t) => {
  t.match(await first.ask('probe', '10.77.0.9'), { otherMac: macOf(9) })
  t.match(await first.ask('probe', '10.77.0.1'), { otherMac: first.mac })
  t.equal(await first.ask('probe', '10.78.0.9'), null)
})

await t.test('a machine that would not answer ARP refuses the address', async (t) => {
  const setting = '/proc/sys/net/ipv4/conf/eth0/arp_ignore'
  shell(third.namespace, `echo 1 >${setting}`)
  t.match(await third.ask('take'), 'net.ipv4.conf.eth0.arp_ignore is not 0')
  t.match(await third.call('restore', [address]), 'arp_ignore is not 0')
  shell(third.namespace, `echo 0 >${setting}`)
})

await t.test('an old holder without a node falls silent while the new one announces', async (t) => {
  await first.ask('take')
  shell(outside, `busybox ping -c 1 ${address}`)
  t.match(clientEntry(), first.mac)
  await second.ask('take')
  await second.ask('announce')
  t.match(await second.ask('probe'), { otherMac: first.mac }, 'two holders find each other')
  t.match(clientEntry(), second.mac, 'the announcement has redirected the client')
  t.equal(responders().length, 2, 'one announcement silences nobody')
  for (let count = 0; count < 4; count += 1) await second.ask('announce')
  t.same(responders(), [second.mac])
  await Promise.all([first.ask('release'), second.ask('release')])
})

await t.test('the rules of an address do not stay lost after a flush', async (t) => {
  const held = ['10.77.0.60', '10.77.0.61']
  const rules = (flags = ''): readonly string[] =>
    ['ip', 'arp'].map((family) =>
      shell(third.namespace, `nft ${flags} list table ${family} jangada-floating`),
    )
  for (const each of held) await third.ask('take', each)
  const before = rules()
  for (const change of [
    'flush ruleset',
    'flush table ip jangada-floating',
    'flush table arp jangada-floating',
    'flush set arp jangada-floating own',
    'delete element arp jangada-floating addresses { 10.77.0.61 }',
  ]) {
    shell(third.namespace, `nft '${change}'`)
    await third.call('restore', held)
    t.same(rules(), before, change)
  }
  const handles = rules('--handle')
  await third.call('restore', held)
  t.same(rules('--handle'), handles, 'intact rules are not written again')
  for (const each of held) await third.ask('release', each)
})

const machines = [first, second, third]
type Machine = typeof first
const servicePort = 443
const containerPort = 8443
const containerOf = ({ number }: Machine): string => `10.192.${number * 4 + 2}.2`
const overlayOf = ({ number }: Machine) => ({
  subnet: `10.192.${number * 4}.0/22`,
  overlayAddress: `10.192.${number * 4}.0`,
  address: `10.77.0.${number}`,
})

async function startContainer(machine: Machine) {
  const { namespace, number } = machine
  const container = connectClient(t, namespace, 'jgd-o1')
  const gateway = containerOf(machine).replace(/2$/, '1')
  addAddress(namespace, 'jgd-o1', `${gateway}/29`)
  shell(namespace, 'echo 1 >/proc/sys/net/ipv4/ip_forward; ip route add default via 10.77.0.9')
  // The engine's firewall. The overlay's exemptions come before it.
  shell(namespace, 'iptables -P FORWARD DROP')
  shell(
    container,
    `ip address add ${containerOf(machine)}/29 dev eth0; ip route add default via ${gateway}`,
  )
  const server = startProgram(t, inside(container), '-e', serverProgram)
  await server('listen', containerPort, `n${number}`)
  await untilLinkRuns(namespace, 'jgd-o1')
  return server
}

/** Makes `running` the machines of the overlay, and their containers the backends of the service port. */
async function applyTables(running: readonly Machine[]): Promise<void> {
  const backends = running.map((each) => ({ address: containerOf(each), port: containerPort }))
  for (const machine of running) {
    const others = machines.filter((each) => each !== machine)
    const tables: OverlayTables = {
      own: overlayOf(machine),
      publicKey: undefined,
      peers: others.map((each) => ({ ...overlayOf(each), transport: { kind: 'plain' } })),
      ports: [{ protocol: 'tcp', port: servicePort, backends }],
      floatingAddresses: [address],
    }
    assert.equal(await machine.call('apply', tables), null)
  }
}

async function move(from: Machine | undefined, to: Machine): Promise<void> {
  await Promise.all([from?.ask('release'), to.ask('take')])
  await to.ask('announce')
}

await t.test('open connections', async (t) => {
  const servers = await Promise.all(machines.map(startContainer))
  const client = startProgram<string[]>(t, inside(outside), '-e', clientProgram)
  await applyTables(machines)
  await move(undefined, first)
  const names = await client('connect', address, servicePort, 40)

  await t.test(
    '40 of 40 connections survive each move, wherever their containers run',
    async (t) => {
      t.equal(names.length, 40)
      t.same(new Set(names), new Set(['n1', 'n2', 'n3']))
      let holder = first
      for (const next of [second, third, first, second, first]) {
        await move(holder, next)
        holder = next
        await Promise.all(servers.map((server) => server('push', 'news')))
        t.same(await client('read'), names, `n${next.number} holds, and the servers send first`)
        // More than a window, so that the conntrack entries of earlier holders become outdated.
        t.same(await client('echo', 300_000), names, `n${next.number} holds, and the clients send`)
      }
    },
  )

  await t.test('if a holder dies with its container, the other connections survive', async (t) => {
    shell(lan, 'ip link set n1 down')
    await client('forget', 'n1')
    await applyTables([second, third])
    await move(undefined, third)
    t.same(
      await client('echo', 1),
      names.filter((name) => name !== 'n1'),
    )
    t.equal((await client('connect', address, servicePort, 40)).length, 40, 'and new ones work')
  })
})
