import t, { type Test } from 'tap'
import { formatIpv4, formatSubnet } from '../../../src/base/network/ipv4.ts'
import { bootFiles, machines, storedBinaries } from '../../../src/core/records/keyspace.ts'
import type { BootFilesRecord } from '../../../src/core/records/schemas/boot.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import { watchBootCluster } from '../../../src/node/boot/store-cluster.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import type { Log } from '../../../src/ports/log.ts'
import { ip, mac, uuid } from '../../core/netboot/clients.ts'
import { localStore } from './local-store.ts'
import { quietLog } from './simulated-link.ts'

const machine = (
  digit: string,
  status: MachineRecord['status'],
  durable: boolean,
): MachineRecord => ({
  v: 1,
  id: digit.repeat(32),
  name: `m${digit}`,
  address: `10.77.0.${digit}`,
  keyHash: digit.repeat(64),
  metadata: {},
  status,
  statusSinceMs: 0,
  bootId: '',
  cpus: 1,
  memoryBytes: 1,
  roleCeiling: 'voter',
  durable,
  version: '1',
  featureLevel: 1,
  architecture: 'amd64',
  liveRestore: true,
})

function watch(t: Test) {
  const { access } = localStore()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const ignore = (): void => {}
  const log: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore, child: () => log }
  const cluster = watchBootCluster({
    architecture: 'amd64',
    version: '1',
    store: access,
    clock: systemClock(),
    log,
    signal: stop.signal,
    ownAddress: () => '10.77.0.2',
    enrolPort: 7381,
    caPin: () => 'ab'.repeat(32),
    clusterId: 'c1'.repeat(16),
  })
  return { access, cluster }
}

t.test(
  'the join addresses list this node first, then the machines most likely to answer',
  async (t) => {
    const { access, cluster } = watch(t)
    t.same(cluster.joinAddresses(), ['10.77.0.2:7381'], 'before the machine records are read')
    const all = [
      machine('1', 'ready', false),
      machine('2', 'ready', true),
      { ...machine('3', 'lost', true), bootAddresses: ['10.77.0.3'] },
      { ...machine('4', 'ready', true), bootAddresses: ['10.99.0.1', '10.98.0.1'] },
    ]
    const then = all.map((record) => machines.put(record, record.id))
    await access.transact({ compare: [], then, otherwise: [] })
    while (cluster.machineAddresses().length < 7)
      await new Promise((resolve) => setImmediate(resolve))
    const files = ['a', 'b'].map((digit) => digit.repeat(64))
    const otherBootNodes = (own: string): string[] =>
      cluster.otherBootNodes({ address: ip(own), prefixLength: 24 }, files).map(formatIpv4)
    const putFiles = async (complete: readonly string[]): Promise<void> => {
      const record: BootFilesRecord = { v: 1, machine: '4'.repeat(32), files: [...complete] }
      const put = bootFiles.put(record, record.machine)
      await access.transact({ compare: [], then: [put], otherwise: [] })
      for (let turn = 0; turn < 20; turn += 1) await new Promise((done) => setImmediate(done))
    }
    await putFiles(files.slice(1))
    t.same(otherBootNodes('10.99.0.2'), [], 'a node that lacks a file is left out')
    await putFiles(files)
    t.same(otherBootNodes('10.99.0.2'), ['10.99.0.1'], 'only nodes on the same link are listed')
    t.same(otherBootNodes('10.99.0.1'), [], 'this node itself is left out')
    t.same(cluster.joinAddresses(), ['10.77.0.2:7381', '10.77.0.4:7381', '10.77.0.1:7381'])
    const servers = cluster.bootNodeAddresses().map(formatIpv4)
    t.ok(
      servers.includes('10.77.0.3'),
      'a lost machine may still answer DHCP, and is not a foreign DHCP server',
    )
    t.ok(
      servers.includes('10.98.0.1'),
      'a machine that answers from its address on a boot link is not a foreign server',
    )
    t.notOk(servers.includes('10.77.0.1'), 'a machine without boot links may run a foreign server')
    const profile = await cluster.profileFor({
      mac,
      uuid,
      serial: undefined,
      architecture: 'amd64',
    })
    t.equal(profile.name, 'default')
  },
)

t.test(
  "no address is reserved for a machine that left, or for a restricted worker's boot link",
  async (t) => {
    const { access } = localStore()
    const stop = new AbortController()
    t.teardown(() => stop.abort())
    const dhcpSubnet = { subnet: '10.79.0.0/24', nameServers: [] }
    const all: readonly MachineRecord[] = [
      { ...machine('1', 'ready', true), dhcpSubnets: [dhcpSubnet] },
      machine('2', 'left', true),
      { ...machine('3', 'ready', true), roleCeiling: 'worker', bootAddresses: ['10.77.0.200'] },
      machine('4', 'lost', true),
    ]
    const then = all.map((record) => machines.put(record, record.id))
    await access.transact({ compare: [], then, otherwise: [] })
    const cluster = watchBootCluster({
      architecture: 'amd64',
      version: '1',
      store: access,
      clock: systemClock(),
      log: quietLog,
      signal: stop.signal,
      ownAddress: () => '10.77.0.1',
      enrolPort: 7381,
      caPin: () => 'ab'.repeat(32),
      clusterId: 'c1'.repeat(16),
    })
    await cluster.listed
    t.same(cluster.machineAddresses().map(formatIpv4), ['10.77.0.1', '10.77.0.3', '10.77.0.4'])
    t.same(cluster.dhcpSubnets().map(formatSubnet), ['10.79.0.0/24'])
  },
)

t.test('an arm64 machine gets the image and the binary of its architecture', async (t) => {
  const { access, cluster } = watch(t)
  const arm64 = await cluster.profileFor({ mac, uuid, serial: undefined, architecture: 'arm64' })
  t.equal(arm64.image, 'jangada-arm64')
  const binaries = ['2', '1'].map((version) => ({
    architecture: 'arm64' as const,
    sha256: version.repeat(64),
    size: 1,
    version,
    featureLevel: 1,
  }))
  const put = storedBinaries.put({ v: 1, binaries }, 'stored')
  await access.transact({ compare: [], then: [put], otherwise: [] })
  while (!cluster.isBootNodeBinary('2'.repeat(64))) await new Promise((done) => setImmediate(done))
  t.equal(cluster.storedBinary('arm64'), '1'.repeat(64), 'the binary has the version of this node')
})
