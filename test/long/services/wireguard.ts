/**
 * Two virtual machines with Debian's kernel configure the overlay with the node's own code, under the hardening of
 * systemd/jangada.service and with a strict reverse path filter. The test supplies the records that normally come from
 * the store. On each machine, a network namespace stands in for a container. The LAN's own namespace is the client, the
 * eavesdropper and the forger.
 *
 *     npm run test:long -- wireguard      (as root)
 */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { build } from 'esbuild'
import t from 'tap'
import {
  overlayMtu,
  vxlanPort,
  wireguardDevice,
  wireguardPort,
} from '../../../src/base/network/overlay.ts'
import type {
  BackendRecord,
  OverlaySubnetRecord,
} from '../../../src/core/records/schemas/overlay.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { macOf } from '../../../src/platform/overlay/rules.ts'
import { findProgram } from '../../../rack/lifecycle/requirements.ts'
import { until } from '../../../rack/until.ts'
import { debianDisk, mediaDirectory, mediaDisk } from '../machines/debian-disk.ts'
import { bootDebian, type DebianMachine, fastBoot } from '../machines/debian-machine.ts'
import { makeLan, start } from '../machines/lan.ts'
import type { ProgramRecords, ProgramResult } from '../machines/overlay-test-program.ts'

/** An emulated processor is ten to twenty times slower than a real one. */
const stepMsMax = 300_000
const clientAddress = '10.77.0.100'
const marker = 'a-secret-of-the-shop'
const bigBytes = 200_000

const addressesOf = (number: number) => ({
  name: `n${number}`,
  address: `10.77.0.${number}`,
  overlayAddress: `10.192.${number * 4}.0`,
  gateway: `10.192.${number * 4 + 2}.1`,
  container: `10.192.${number * 4 + 2}.2`,
})
type GuestAddresses = ReturnType<typeof addressesOf>
type Guest = GuestAddresses & DebianMachine

const setUpScript = ({ address, gateway, container }: GuestAddresses): string => `set -e
echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter
echo 1 >/proc/sys/net/ipv4/ip_forward
ip netns add container
ip -batch - <<END
link set eth0 up
address add ${address}/24 dev eth0
route add default via ${clientAddress}
link add jgd-o1 mtu ${overlayMtu} up type veth peer eth0 mtu ${overlayMtu} netns container
address add ${gateway}/23 dev jgd-o1
END
ip -n container -batch - <<END
link set eth0 up
address add ${container}/23 dev eth0
route add default via ${gateway}
END
mkdir -p /srv/cgi-bin && cd /srv
echo ${marker} >secret
head -c ${bigBytes} /dev/zero >big
printf '#!/bin/sh\\necho; echo $REMOTE_ADDR\\n' >cgi-bin/whoami && chmod +x cgi-bin/whoami
ip netns exec container ${mediaDirectory}/busybox httpd -p 0.0.0.0:80
cat ${mediaDirectory}/jangada.service - >/etc/systemd/system/jangada.service <<END
[Service]
Type=oneshot
Restart=no
ExecStart=
ExecStart=${mediaDirectory}/node ${mediaDirectory}/test-program.mjs
END`

const clock = systemClock()
const directory = mkdtempSync(path.join(tmpdir(), 'wireguard-'))
t.setTimeout(60 * 60_000)
t.teardown(() => rmSync(directory, { recursive: true }))

const testProgram = path.join(directory, 'test-program.mjs')
await build({
  entryPoints: [path.join(import.meta.dirname, '../machines/overlay-test-program.ts')],
  outfile: testProgram,
  bundle: true,
  platform: 'node',
  format: 'esm',
  banner: { js: "const require = process.getBuiltinModule('module').createRequire('/')" },
})
const disk = await debianDisk('10.77.0.1/24', (step) => t.comment(JSON.stringify(step)))
const media = await mediaDisk(directory, {
  node: process.execPath,
  'test-program.mjs': testProgram,
  'jangada.service': path.join(import.meta.dirname, '../../../systemd/jangada.service'),
  busybox: await findProgram('busybox'),
})
const lan = await makeLan()
t.teardown(() => lan.remove())

function onLan(script: string): Promise<string> {
  const [program = '', ...args] = lan.commandPrefix
  return runCommand(program, [...args, 'sh', '-ec', script], { timeoutMs: stepMsMax })
}

async function boot(number: number): Promise<Guest> {
  const place = addressesOf(number)
  lan.addTap(place.name)
  const machine = await bootDebian({
    lan,
    tap: place.name,
    mac: `52:54:00:77:00:0${number}`,
    uuid: `6a616e67-6164-4a00-8000-00000000000${number}`,
    disk,
    media,
    memoryMb: 768,
    cpus: 1,
    kernelArguments: fastBoot,
    consoleFile: path.join(directory, `${place.name}.console`),
  })
  t.teardown(() => machine.powerOff())
  await machine.runOrThrow(setUpScript(place), stepMsMax)
  return { ...machine, ...place }
}

await onLan(`ip address add ${clientAddress}/24 dev lan`)
const [n1, n2] = await Promise.all([boot(1), boot(2)])
t.comment(await n1.runOrThrow('uname -r; wg --version; nft --version'))

/** Each call starts a new process, which simulates a restart of the node. */
async function runTestProgram(guest: Guest, records?: ProgramRecords): Promise<ProgramResult> {
  const input = records
    ? `echo '${JSON.stringify(records)}' >/run/records.json`
    : 'rm -f /run/records.json'
  const run = 'systemctl start jangada || { journalctl -u jangada | tail -n 30; exit 1; }'
  const output = await guest.runOrThrow(`${input}; ${run}; cat /run/result.json`, stepMsMax)
  return JSON.parse(output) as ProgramResult
}

const subnetOf = ({ name, overlayAddress }: GuestAddresses): OverlaySubnetRecord => ({
  v: 1,
  machine: name,
  subnet: `${overlayAddress}/22`,
})

/** The service port 8080 leads to the container on n1. */
const backend: BackendRecord = {
  v: 1,
  address: n1.container,
  unit: 'web.service',
  service: 'web.service',
  machine: n1.name,
  isReady: true,
  containerId: '0123456789ab',
  ports: [{ protocol: 'tcp', port: 8080, target: 80 }],
}

/**
 * Passes each machine's WireGuard setup (its public key, or why it has none) to the other machine. Resolves with the
 * setup of n2.
 */
async function exchangeKeys(): Promise<ProgramResult['setup']> {
  const [first, second] = await Promise.all([runTestProgram(n1), runTestProgram(n2)])
  // A hostile third machine reports a low-order point as its key. No handshake can succeed with that key.
  const hostile = addressesOf(3)
  const subnets = [
    { ...subnetOf(n1), encryption: first.setup },
    { ...subnetOf(n2), encryption: second.setup },
    { ...subnetOf(hostile), encryption: { publicKey: Buffer.alloc(32).toString('base64') } },
  ]
  const addresses = Object.fromEntries([n1, n2, hostile].map((each) => [each.name, each.address]))
  const apply = async (guest: Guest): Promise<void> => {
    const records = { ownSubnet: subnetOf(guest), subnets, addresses, backends: [backend] }
    if (!(await runTestProgram(guest, records)).isIntact)
      throw new Error(`${guest.name} is not intact`)
  }
  await Promise.all([apply(n1), apply(n2)])
  return second.setup
}

/** The container on n2 requests a page from the container on n1. Resolves with undefined if that fails. */
async function getFromContainer(page: string, seconds = 60): Promise<string | undefined> {
  const wget = `${mediaDirectory}/busybox wget -qO- http://${n1.container}/${page}`
  const { code, output } = await n2.run(`ip netns exec container timeout ${seconds} ${wget}`)
  return code === 0 ? output : undefined
}

const getThroughN2 = (page: string): Promise<string> =>
  onLan(`curl -sSf --noproxy '*' --max-time 60 http://${n2.address}:8080/${page}`)

/** Captures the traffic on n1's link while the container on n2 requests the marker. */
async function eavesdrop(seconds?: number) {
  const file = path.join(directory, 'capture')
  const options = ['-i', n1.name, '-Z', 'root', '--immediate-mode', '-U', '-w', file]
  const tcpdump = start([...lan.commandPrefix, 'tcpdump', ...options], ['ignore', 'ignore', 'pipe'])
  await once(tcpdump.stderr!, 'data')
  const hasArrived = (await getFromContainer('secret', seconds)) === `${marker}\n`
  // Send a ping as an end marker. Once tcpdump has written it, the capture has all earlier packets.
  await until(
    clock,
    { what: 'the capture is complete', timeoutMs: stepMsMax, pollMs: 200 },
    async () => {
      await onLan(`busybox ping -c 1 -p 7e ${n1.address}`)
      return readFileSync(file).includes('~'.repeat(32)) || undefined
    },
  )
  tcpdump.kill()
  await once(tcpdump, 'exit')
  const count = async (port: number): Promise<number> =>
    Number.parseInt(await onLan(`tcpdump -r ${file} --count udp dst port ${port}`))
  const vxlan = await count(vxlanPort)
  const wireguard = await count(wireguardPort)
  const result = { hasArrived, isReadable: readFileSync(file).includes(marker), vxlan, wireguard }
  t.comment(JSON.stringify(result))
  return result
}

/** Sends three pings in plain VXLAN to `target`, an address of n1. Resolves with how many of them n1 accepts. */
async function forgePings(source: string, target: string): Promise<number> {
  const countPings = async (): Promise<number> =>
    Number(/IcmpInEchos\s+(\d+)/.exec(await n1.runOrThrow('nstat -asz IcmpInEchos'))?.[1])
  const before = await countPings()
  const rewrite = `udp dport ${vxlanPort} ip saddr set ${source} ip daddr set ${target}`
  await onLan(`
    ip link add forger type vxlan id 1 dstport ${vxlanPort} remote ${n1.address}
    ip address add ${n2.overlayAddress} peer ${n1.overlayAddress} dev forger
    ip link set forger up
    ip neighbour add ${n1.overlayAddress} lladdr ${macOf(n1)} dev forger
    nft 'table ip forger { chain out { type filter hook postrouting priority 0; ${rewrite}; }; }'
    busybox ping -c 3 -W 2 ${n1.overlayAddress} || true
    nft delete table ip forger
    ip link delete forger`)
  return (await countPings()) - before
}

const encrypted = { hasArrived: true, isReadable: false, vxlan: 0 }
const plain = { hasArrived: true, isReadable: true, wireguard: 0 }
let setupOfN2: ProgramResult['setup'] | undefined

await t.test('traffic is unencrypted while one machine lacks wg', async (t) => {
  await n2.runOrThrow('mv /usr/bin/wg /root/')
  t.has(await exchangeKeys(), { reason: 'no-wg-program' })
  t.has(await eavesdrop(), plain)
  t.equal((await getThroughN2('cgi-bin/whoami')).trim(), clientAddress)
  t.equal(await forgePings(n2.address, n1.address), 3, 'the forged packets are valid')
})

await t.test('traffic is encrypted once both machines have WireGuard', async (t) => {
  await n2.runOrThrow('mv /root/wg /usr/bin/')
  setupOfN2 = await exchangeKeys()
  t.has(await eavesdrop(), encrypted)
  t.equal((await getFromContainer('big'))?.length, bigBytes, 'large packets pass')
  t.equal((await getThroughN2('big')).length, bigBytes, 'large packets reach external clients')
  t.equal((await getThroughN2('cgi-bin/whoami')).trim(), clientAddress)
  t.equal(await forgePings(n2.address, n1.address), 0, 'forged plain packets are dropped')
  t.equal(
    await forgePings(n2.overlayAddress, n1.overlayAddress),
    0,
    'forged packets are dropped even if they use the tunnel addresses',
  )
  t.match(
    await n2.runOrThrow('nstat -asz IpFragCreates'),
    /Creates\s+0 /,
    'no packet was fragmented',
  )
})

await t.test(
  'the private key survives a node restart, and is never written to a file',
  async (t) => {
    t.strictSame((await runTestProgram(n2)).setup, setupOfN2)
    const places = '/var/lib/jangada /var/log /run/log /run/jangada /run/result.json /tmp'
    const search = `wg show ${wireguardDevice} private-key | grep -rlFf - ${places}`
    t.same(await n2.run(search), { code: 1, output: '' })
  },
)

await t.test('no cleartext is sent when the device is gone, and a new key works', async (t) => {
  await n2.runOrThrow(`ip link delete ${wireguardDevice}`)
  t.has(await eavesdrop(5), { hasArrived: false, vxlan: 0 })
  t.notSame(await exchangeKeys(), setupOfN2)
  t.has(await eavesdrop(), encrypted)
})

await t.test('the overlay uses plain VXLAN when the kernel has no WireGuard', async (t) => {
  await n2.runOrThrow(
    'echo "install wireguard /bin/false" >/etc/modprobe.d/no.conf; rmmod wireguard',
  )
  t.has(await exchangeKeys(), { reason: 'no-kernel-support' })
  t.has(await eavesdrop(), plain)
})
