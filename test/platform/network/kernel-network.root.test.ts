/** The kernel's notifications and its settings for forwarding, in a network namespace. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import t from 'tap'
import { addAddress, makeNamespace, untilLinkRuns } from '../../node/boot/namespaces.ts'
import { startProgram } from '../../support/open-connections.ts'

const namespace = makeNamespace(t)
const shell = (script: string): string =>
  execFileSync('ip', ['netns', 'exec', namespace, 'sh', '-ec', script], { encoding: 'utf8' })
const directory = mkdtempSync(path.join(os.tmpdir(), 'jangada-kernel-'))
t.teardown(() => rmSync(directory, { recursive: true }))
const set = (name: string, value: number): string => `echo ${value} >/proc/sys/net/ipv4/${name}`
shell(set('ip_forward', 1))
const program = path.join(import.meta.dirname, 'kernel-process.ts')
const call = startProgram(t, ['ip', 'netns', 'exec', namespace], program, directory)

await t.test('only the loss of our tables or of forwarding is urgent', async (t) => {
  const overflow = `seq 20000 | sed 's/.*/add chain ip jangada c&/' | nft -f -`
  for (const [script, kind] of [
    ['nft "add table ip jangada; add table ip6 jangada; add table ip foreign"', 'other'],
    ['nft "delete table ip jangada; add table ip jangada"', 'other'],
    ['nft delete table ip foreign', 'other'],
    ['iptables-nft -A FORWARD -j DROP', 'other'],
    ['ip route add blackhole 10.1.0.0/24 table 7380', 'other'],
    ['ip rule add lookup 7380', 'other'],
    [set('conf/all/rp_filter', 3), 'other'],
    ['nft delete table ip6 jangada', 'loss'],
    [overflow, 'other'],
    ['nft flush ruleset', 'loss'],
    [set('ip_forward', 0), 'loss'],
  ] as const)
    t.equal(await call('change', script), kind, script)
})

await t.test('forwarding does not stay off after a reload of sysctls', async (t) => {
  shell('ip link add eth0 up type veth peer name eth1; ip link set eth1 up')
  shell('ip link add jgd-o1 type bridge')
  addAddress(namespace, 'eth0', '10.77.0.1/24')
  await untilLinkRuns(namespace, 'eth0')
  const restore = () => call('restore', '10.77.0.50')
  const read = (name: string): number => Number(shell(`cat /proc/sys/net/ipv4/${name}`))
  for (const name of ['ip_forward', 'conf/eth0/forwarding', 'conf/jgd-o1/forwarding']) {
    shell(set(name, 0))
    t.same([await restore(), read(name)], [true, 1], name)
  }
  shell(set('conf/eth1/forwarding', 0))
  t.same([await restore(), read('conf/eth1/forwarding')], [false, 0], 'another link is left alone')

  mkdirSync(path.join(directory, 'etc/docker'), { recursive: true })
  writeFileSync(path.join(directory, 'etc/docker/daemon.json'), '{"ip-forward": false}')
  shell(set('ip_forward', 0))
  t.match(await restore(), '"ip-forward" is false')
  t.equal(read('ip_forward'), 0)
})

await t.test("a machine without Docker's rules does not become an open router", async (t) => {
  const restore = async () => [
    await call('restore', '10.77.0.50'),
    Number(shell('cat /proc/sys/net/ipv4/ip_forward')),
  ]
  const configure = (json: string) => shell(`echo '${json}' >${directory}/etc/docker/daemon.json`)
  shell(
    `cd ${directory}; mkdir -p run proc/7; echo 7 >run/docker.pid; echo dockerd >proc/7/cmdline`,
  )
  configure('{"iptables": false}')
  t.same(await restore(), [true, 1], 'an engine that makes no rules needs none')
  configure('{}')
  shell(set('ip_forward', 0))
  t.match(await restore(), [/rules are missing too/, 0])
  shell('iptables -t nat -N DOCKER; iptables -t nat -A PREROUTING -j DOCKER')
  t.same(await restore(), [true, 1], 'forwarding returns with the rules')
})
