/**
 * How a netbooted machine gets its address and keeps it: busybox's udhcpc in the initramfs, then Debian's
 * systemd-networkd. The machine has two network cards on one switch, which is a kernel bridge. dnsmasq is the DHCP
 * server.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import t from 'tap'
import type { Test } from 'tap'
import { initramfsShell, readAsset } from './initramfs-shell.ts'

t.setTimeout(300_000)
// The first test spends 30 s waiting, so the others run in parallel.
t.jobs = 2

const serverAddress = '10.77.0.1'
const bootMac = '52:54:00:77:00:00'
/** The address that the DHCP server offers to the first card. */
const reservedAddress = '10.77.0.60'
const kernelArguments = `BOOTIF=01-${bootMac.replaceAll(':', '-')}`

interface Network {
  /** The namespace of the machine. */
  readonly machine: string
  readonly dhcpServer: ChildProcess
  /** Runs `ip` on the switch. */
  readonly onSwitch: (...args: string[]) => void
  readonly onMachine: (...args: string[]) => string
}

let networkCount = 0

function makeNetwork(t: Test, ...bridgeOptions: string[]): Network {
  networkCount += 1
  const [lan, machine] = ['s', 'm'].map((side) => `jgi-${process.pid}-${networkCount}${side}`) as [
    string,
    string,
  ]
  const ip = (...args: string[]): string => execFileSync('ip', args, { encoding: 'utf8' })
  for (const name of [lan, machine]) {
    ip('netns', 'add', name)
    t.teardown(() => ip('netns', 'del', name))
  }
  ip('-n', lan, 'link', 'add', 'lan', 'type', 'bridge', ...bridgeOptions)
  ip('-n', lan, 'address', 'add', `${serverAddress}/24`, 'dev', 'lan')
  ip('-n', lan, 'link', 'set', 'lan', 'up')
  for (const card of [0, 1]) {
    const address = ['address', `${bootMac.slice(0, -1)}${card}`]
    const peer = ['peer', 'name', `eth${card}`, ...address, 'netns', machine]
    ip('-n', lan, 'link', 'add', `port${card}`, 'type', 'veth', ...peer)
    ip('-n', lan, 'link', 'set', `port${card}`, 'master', 'lan', 'up')
  }
  const dhcpServer = spawn(
    'ip',
    [
      'netns',
      'exec',
      lan,
      'dnsmasq',
      '--no-daemon',
      '--conf-file=/dev/null',
      '--port=0',
      '--interface=lan',
      '--bind-interfaces',
      '--no-ping',
      '--leasefile-ro',
      '--dhcp-option=option:dns-server,10.77.0.53,10.77.0.54',
      `--dhcp-option=option:router,${serverAddress}`,
      '--domain=lab.test',
      '--dhcp-range=10.77.0.50,10.77.0.99,1h',
      `--dhcp-host=${bootMac},${reservedAddress}`,
    ],
    { stdio: 'ignore' },
  )
  t.teardown(() => dhcpServer.kill())
  return {
    machine,
    dhcpServer,
    onSwitch: (...args) => void ip('-n', lan, ...args),
    onMachine: (...args) => ip('-n', machine, ...args),
  }
}

/**
 * Boots a machine: the initramfs requests an address on the first card. The result's `systemd` is the directory with
 * the machine's networkd settings.
 */
async function bootMachine(
  t: Test,
  { machine }: Network,
  getAddress = 'configure_network',
): Promise<{ systemd: string }> {
  const shell = await initramfsShell(t)
  const systemd = path.join(shell.root, 'etc/systemd/network')
  mkdirSync(systemd, { recursive: true })
  writeFileSync(
    path.join(systemd, '50-ethernet.network'),
    // The cards of this test are veth devices.
    readAsset('systemd/image/ethernet.network').replace('Kind=!*', 'Kind=veth'),
  )
  const { code, output } = await shell.run(
    `${getAddress} && cat /tmp/address && write_network_settings /etc/systemd/network /etc/systemd/network`,
    { kernelArguments, namespace: machine },
  )
  t.equal(code, 0, output)
  return { systemd }
}

interface Networkd {
  readonly pid: string
  /** Returns networkd's log so far. */
  readonly log: () => string
}

/** Starts networkd without systemd. `settings` is a directory with .network files. */
function startNetworkd(t: Test, { machine }: Network, settings: string): Networkd {
  const script = `set -e
mount -t tmpfs tmpfs /run
mkdir /run/systemd
mount --bind "$1" /etc/systemd/network
mount -o remount,ro /sys
exec /lib/systemd/systemd-networkd`
  const command = [
    'netns',
    'exec',
    machine,
    'unshare',
    '--mount',
    'sh',
    '-c',
    script,
    'sh',
    settings,
  ]
  const networkd = spawn('ip', command, {
    env: { ...process.env, SYSTEMD_LOG_LEVEL: 'debug', SYSTEMD_LOG_TARGET: 'console' },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  t.teardown(() => networkd.kill())
  let log = ''
  networkd.stderr.on('data', (text: Buffer) => (log += text.toString()))
  return { pid: String(networkd.pid), log: () => log }
}

/** Whether networkd has stored the lease of the first card. */
function hasLease({ pid }: Networkd): boolean {
  const leases = `/proc/${pid}/root/run/systemd/netif/leases`
  return spawnSync('grep', ['-rqx', `ADDRESS=${reservedAddress}`, leases]).status === 0
}

const oldNameServers = 'nameserver 10.77.0.9\n'

/**
 * Starts the image's `follow-lease` script beside networkd. The script gets a private /etc, whose resolv.conf
 * contains `oldNameServers`. Resolves after the script's first check.
 */
async function startNameServerUpdates(t: Test, networkd: Networkd, settings: string) {
  const etc = path.dirname(path.dirname(settings))
  const file = path.join(etc, 'resolv.conf')
  writeFileSync(file, oldNameServers)
  // The first log output shows that networkd's mount namespace is ready.
  await until(() => networkd.log() !== '')
  const script = readAsset('systemd/image/follow-lease')
  const child = spawn(
    'nsenter',
    [
      ['--target', networkd.pid],
      '--mount',
      ['--net', 'unshare'],
      ['--mount', 'sh'],
      '-ec',
      ['mount --bind "$1" /etc; exec sh -xc "$2" sh 0.05', 'sh', etc, script],
    ].flat(),
  )
  t.teardown(() => child.kill())
  let trace = ''
  child.stderr.on('data', (text: Buffer) => (trace += text.toString()))
  const afterCheck = (): Promise<void> => {
    trace = ''
    return until(() => trace.split('+ sleep').length > 2)
  }
  await afterCheck()
  return { file, afterCheck, read: () => readFileSync(file, 'utf8') }
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await pause(50)
}

/** Records address changes. `lost()` lists the addresses that the first card has lost. */
function watchAddresses(t: Test, { machine }: Network): { lost: () => readonly string[] } {
  const monitor = spawn('ip', ['-n', machine, '-4', '-oneline', 'monitor', 'address'])
  t.teardown(() => monitor.kill())
  let changes = ''
  monitor.stdout.on('data', (text: Buffer) => (changes += text.toString()))
  return { lost: () => changes.split('\n').filter((line) => /^Deleted.* eth0 /.test(line)) }
}

const addressOf = ({ onMachine }: Network, card: string): string | undefined =>
  / inet ([\d.]+)\//.exec(onMachine('-4', '-oneline', 'address', 'show', 'dev', card))?.[1]

t.test('a switch port that forwards nothing for 30 s does not stop a boot', async (t) => {
  // Spanning tree with its usual forward delay: 15 s of listening and 15 s of learning.
  const network = makeNetwork(t, 'stp_state', '1', 'forward_delay', '1500')
  await bootMachine(t, network)
  t.match(addressOf(network, 'eth0'), /^10\.77\.0\./)
})

t.test('with two cards on the boot link, traffic uses the boot card', async (t) => {
  const network = makeNetwork(t)
  const { systemd } = await bootMachine(t, network)
  const address = addressOf(network, 'eth0')
  const addresses = watchAddresses(t, network)
  startNetworkd(t, network, systemd)
  await until(() => addressOf(network, 'eth1') !== undefined)
  const route = network.onMachine('route', 'get', serverAddress)
  // The route matters: the boot nonce, the machine's secret for joining, is valid only from this card's address.
  t.match(route, `${serverAddress} dev eth0 src ${address}`)
  t.same(addresses.lost(), [], 'the address was never missing')
})

t.test('a machine keeps its address when networkd gets no DHCP answer', async (t) => {
  const network = makeNetwork(t)
  const { systemd } = await bootMachine(t, network)
  const address = addressOf(network, 'eth0')
  const addresses = watchAddresses(t, network)
  network.dhcpServer.kill()
  const { log } = startNetworkd(t, network, systemd)
  await until(() => /eth0: .*DISCOVER|eth0: .*REQUEST/.test(log()))
  t.equal(addressOf(network, 'eth0'), address)
  t.same(addresses.lost(), [])
})

t.test('a machine keeps its address while its cable is unplugged', async (t) => {
  const network = makeNetwork(t)
  const { systemd } = await bootMachine(t, network)
  const address = addressOf(network, 'eth0')
  const addresses = watchAddresses(t, network)
  const { log } = startNetworkd(t, network, systemd)
  await until(() => log().includes('eth0: DHCPv4 address'))
  network.dhcpServer.kill()
  network.onSwitch('link', 'set', 'port0', 'down')
  await until(() => log().includes('eth0: Lost carrier'))
  network.onSwitch('link', 'set', 'port0', 'up')
  await until(() => log().split('eth0: Gained carrier').length === 3)
  t.equal(addressOf(network, 'eth0'), address)
  t.same(addresses.lost(), [])
})

t.test('a machine keeps its name servers until a lease brings new ones', async (t) => {
  const network = makeNetwork(t)
  const { systemd } = await bootMachine(t, network)
  network.dhcpServer.kill('SIGSTOP')
  t.teardown(() => network.dhcpServer.kill('SIGCONT'))
  const updates = await startNameServerUpdates(t, startNetworkd(t, network, systemd), systemd)
  t.equal(updates.read(), oldNameServers)
  network.dhcpServer.kill('SIGCONT')
  await until(() => updates.read() !== oldNameServers)
  t.equal(updates.read(), 'search lab.test\nnameserver 10.77.0.53\nnameserver 10.77.0.54\n')
})

t.test("a lease does not replace the operator's own name servers", async (t) => {
  const network = makeNetwork(t)
  const { systemd } = await bootMachine(t, network)
  network.dhcpServer.kill('SIGSTOP')
  t.teardown(() => network.dhcpServer.kill('SIGCONT'))
  const networkd = startNetworkd(t, network, systemd)
  const updates = await startNameServerUpdates(t, networkd, systemd)
  writeFileSync(updates.file, 'nameserver 10.1.1.1\n')
  network.dhcpServer.kill('SIGCONT')
  await until(() => hasLease(networkd))
  await updates.afterCheck()
  t.equal(addressOf(network, 'eth0'), reservedAddress)
  t.equal(updates.read(), 'nameserver 10.1.1.1\n')
})

t.test('a machine that has started with its last address changes to that of a lease', async (t) => {
  const network = makeNetwork(t)
  const lastAddress = `interface=eth0 ip=10.77.0.130 router=${serverAddress} /bin/on-lease bound`
  const { systemd } = await bootMachine(t, network, `ip link set eth0 up && ${lastAddress}`)
  network.onMachine('address', 'add', '10.77.0.200/32', 'dev', 'eth0')
  const networkd = startNetworkd(t, network, systemd)
  const updates = await startNameServerUpdates(t, networkd, systemd)
  const addresses = (): string => network.onMachine('-4', 'address', 'show', 'dev', 'eth0')
  await until(() => hasLease(networkd) && addresses().includes(reservedAddress))
  await updates.afterCheck()
  t.notMatch(addresses(), '10.77.0.130')
  t.match(addresses(), '10.77.0.200', 'a floating address stays')
  for (const target of [serverAddress, '192.0.2.1'])
    t.match(network.onMachine('route', 'get', target), `dev eth0 src ${reservedAddress}`)
})

t.test('an address that another host uses is declined', async (t) => {
  const network = makeNetwork(t)
  const other = `${network.machine}-other`
  execFileSync('ip', ['netns', 'add', other])
  t.teardown(() => execFileSync('ip', ['netns', 'del', other]))
  const cable = ['port2', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', other]
  network.onSwitch('link', 'add', ...cable)
  network.onSwitch('link', 'set', 'port2', 'master', 'lan', 'up')
  execFileSync('ip', ['-n', other, 'link', 'set', 'eth0', 'up'])
  execFileSync('ip', ['-n', other, 'address', 'add', `${reservedAddress}/24`, 'dev', 'eth0'])
  await bootMachine(t, network)
  t.match(addressOf(network, 'eth0'), /^10\.77\.0\./)
  t.not(addressOf(network, 'eth0'), reservedAddress)
})
