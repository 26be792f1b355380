import { once } from 'node:events'
import t from 'tap'
import { followMachines } from '../support/known-machines.ts'
import {
  floatingAddresses,
  machines,
  subnetKeyPart,
  subnets,
} from '../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../src/core/records/schemas/machine.ts'
import { maintainContainerFirewall } from '../../src/daemon/container-firewall.ts'
import type { ContainerFirewallConfig } from '../../src/platform/network/container-firewall.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { localStore } from '../node/boot/local-store.ts'
import { quietLog } from '../node/boot/simulated-link.ts'

const machine = (digit: string, more: Partial<MachineRecord> = {}): MachineRecord => ({
  v: 1,
  id: digit.repeat(32),
  name: `m${digit}`,
  address: `10.77.0.${digit}`,
  keyHash: digit.repeat(64),
  metadata: {},
  status: 'ready',
  statusSinceMs: 0,
  bootId: '',
  cpus: 1,
  memoryBytes: 1,
  roleCeiling: 'worker',
  durable: false,
  version: '1',
  architecture: 'amd64',
  featureLevel: 1,
  liveRestore: true,
  ...more,
})

t.test('the firewall protects all boot nodes, except those that left the cluster', async (t) => {
  const { access } = localStore()
  const then = [
    machine('1', { bootAddresses: ['10.99.0.1'] }),
    machine('2', { status: 'lost', bootAddresses: ['10.77.0.2'] }),
    machine('3', { status: 'left', bootAddresses: ['10.77.0.3'] }),
    machine('4'),
  ].map((record) => machines.put(record, record.id))
  const subnet = { v: 1, subnet: '10.5.0.0/24', relays: ['10.5.0.1'] } as const
  then.push(subnets.put({ ...subnet, relays: [...subnet.relays] }, subnetKeyPart(subnet.subnet)))
  then.push(floatingAddresses.put({ v: 1, address: '10.77.0.50', sinceMs: 0 }, '10.77.0.50'))
  await access.transact({ compare: [], then, otherwise: [] })
  const stop = new AbortController()
  const applied: ContainerFirewallConfig[] = []
  const context = { store: access, clock: systemClock(), log: quietLog, signal: stop.signal }
  const listeners = new Set<() => void>()
  maintainContainerFirewall({
    ...context,
    kernelChecks: { listeners },
    machines: followMachines(context),
    apply: async (config) => {
      applied.push(config)
      if (applied.length === 1) for (const check of listeners) check()
      else stop.abort()
      return true
    },
    bridges: async () => {
      if (applied.length > 0) throw new Error('the engine is down')
      return ['docker0']
    },
    peerPort: 7382,
    servesBoot: true,
  })
  await once(stop.signal, 'abort')
  t.same(applied.pop(), applied[0], 'a check applies the rules again, even without the engine')
  t.same(applied, [
    {
      bridges: ['docker0'],
      peerPort: 7382,
      bootNodes: ['10.77.0.1', '10.77.0.2', '10.99.0.1', '10.77.0.50'],
      servesBoot: true,
      hasRelays: true,
    },
  ])
})
