/**
 * `one-machine.ts NETWORKS CHANGES [BASELINE]` runs the overlay of one machine, and prints the processor time of a change
 * and the name lookup's part of it, in milliseconds. Run it in an empty network namespace. BASELINE is the `src` of the commit 5597a1c23.
 *
 * The store is a list in this process. As a member does for a worker, it sends each watch only the changes in its range.
 */
import { followMachines } from '../../support/known-machines.ts'
import { execFileSync } from 'node:child_process'
import { EventEmitter, on } from 'node:events'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { assert } from '../../../src/base/assert.ts'
import { type MachineId, revision } from '../../../src/base/ids.ts'
import { backends, networkMembers, overlaySubnets } from '../../../src/core/records/keyspace.ts'
import type { EventBatch, KeyValue, Operation } from '../../../src/core/store/types.ts'
import { LocalNetworks } from '../../../src/node/agent/overlay/local-networks.ts'
import { MachineOverlay } from '../../../src/node/agent/overlay/machine-overlay.ts'
import type { StoreAccess } from '../../../src/node/replica/store-access.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'
import { machine } from '../../node/api/fixture.ts'
import { NameService } from '../../../src/node/agent/overlay/name-service.ts'
import type { NameRecords } from '../../../src/base/network/overlay.ts'
import type { Entropy } from '../../../src/ports/entropy.ts'
import type { NameServer } from '../../../src/ports/network/overlay.ts'

const networkCount = Number(process.argv[2])
const changeCount = Number(process.argv[3])
const baseline = process.argv[4]
const machineCount = 100
const servedNetworks = 15
const replicas = 5

const idOf = (at: number) => at.toString(16).padStart(32, '0') as MachineId
const addressIn = (at: number, offset: number): string =>
  `10.${192 + (at >> 6)}.${(at % 64) * 4 + (offset >> 8)}.${offset % 256}`

/** Each network has two services. This machine has the number 0. */
const containerCounts = new Map<number, number>()
const containers = Array.from({ length: networkCount * 2 * replicas }, (_, at) => {
  const service = Math.floor(at / replicas)
  const network = Math.floor(at / replicas / 2)
  const host =
    network < servedNetworks && at % (2 * replicas) === 0 ? 0 : 1 + (at % (machineCount - 1))
  const bridge = (containerCounts.get(host) ?? 0) + 1
  containerCounts.set(host, bridge)
  return {
    target: {
      v: 1 as const,
      address: addressIn(host, bridge * 8 + 2),
      machine: idOf(host),
      isReady: true,
      unit: `s${service}@${at % replicas}.service`,
      service: `s${service}@.service`,
      containerId: at.toString(16).padStart(12, '0'),
    },
    network: `p${network}_default`,
    name: `s${service}`,
    virtualAddress: `10.255.${248 + (service >> 8)}.${service % 256}`,
    ports:
      service % 10 === 9 ? [{ protocol: 'tcp' as const, port: 10_000 + service, target: 80 }] : [],
  }
})
type Container = (typeof containers)[number]

const fromBaseline = (file: string) => import(path.join(baseline ?? '', file))
const earlierKeys = baseline && (await fromBaseline('core/records/keyspace.ts'))

function recordsOf(
  { target: ready, network, name, ports }: Container,
  isReady: boolean,
): Operation[] {
  const target = { ...ready, isReady }
  const { address, unit, service, containerId } = target
  const names = [name, unit, containerId]
  if (earlierKeys)
    return [
      earlierKeys.endpoints.put(
        { ...target, networks: [{ name: network, aliases: names }], ports },
        address,
        unit,
      ),
    ]
  return [
    networkMembers.put(
      { kind: 'endpoint', ...target, network, names },
      network,
      service,
      containerId,
    ),
    ...(ports.length > 0 ? [backends.put({ ...target, ports }, unit, address)] : []),
  ]
}

let now = revision(1)
function itemOf(operation: Operation): KeyValue {
  assert(operation.kind === 'put', 'the benchmark only writes')
  const { key, value } = operation
  return { key, value, createRevision: revision(1), modRevision: now, version: 1, lease: undefined }
}

const initial = [
  ...Array.from({ length: machineCount }, (_, at) => [
    machine(idOf(at), `n${at + 1}`),
    overlaySubnets.put({ v: 1, machine: idOf(at), subnet: `${addressIn(at, 0)}/22` }, idOf(at)),
  ]),
  ...containers.map((each) => recordsOf(each, true)),
  ...containers.map(({ target: { service }, network, name, virtualAddress: address }) =>
    networkMembers.put(
      { kind: 'service', v: 1, network, service, names: [name], address },
      network,
      service,
      'service',
    ),
  ),
]
  .flat()
  .map(itemOf)

const isIn = (
  { key, rangeEnd }: { key: string; rangeEnd?: string | undefined },
  item: KeyValue,
): boolean => (rangeEnd === undefined ? item.key === key : item.key >= key && item.key < rangeEnd)
const watches = new Map<EventEmitter, Parameters<typeof isIn>[0]>()
const store: Pick<StoreAccess, 'range' | 'watch'> = {
  range: async (range) => ({
    revision: now,
    items: initial.filter((item) => isIn(range, item)),
    more: false,
  }),
  async *watch(range) {
    const emitter = new EventEmitter()
    watches.set(emitter, range)
    for await (const [batch] of on(emitter, 'batch')) yield batch as EventBatch
  },
}

function commit(operations: readonly Operation[], isDeletion: boolean): void {
  now = revision(now + 1)
  const items = operations.map(itemOf)
  for (const [emitter, range] of watches) {
    const events = items
      .filter((item) => isIn(range, item))
      .map((item) =>
        isDeletion ? { kind: 'delete', key: item.key, revision: now } : { kind: 'put', item },
      )
    if (events.length > 0) emitter.emit('batch', { revision: now, events })
  }
}

/** The timers that will fire. The periodic checks never do: they cost the same without changes. */
const realClock = systemClock()
const pending = { count: 0 }
const clock = {
  ...realClock,
  after(delayMs: number, fire: () => void) {
    if (delayMs > 100) return { cancel: () => undefined }
    pending.count += 1
    return realClock.after(delayMs, () => {
      pending.count -= 1
      fire()
    })
  },
}

/** Resolves a name for a container of this machine. */
let lookUpName = (): unknown => undefined

/** Counts the running calls of the device too. */
function counted(device: KernelOverlay): KernelOverlay {
  return new Proxy(device, {
    get:
      (_, name: keyof KernelOverlay | 'serveNames') =>
      async (...args: unknown[]) => {
        // Only the baseline's device has this method.
        if (name === 'serveNames') {
          lookUpName = () => (args[1] as (name: string, from: string) => unknown)('s0', '')
          return undefined
        }
        pending.count += 1
        try {
          return await Reflect.apply(device[name], device, args)
        } finally {
          pending.count -= 1
        }
      },
  })
}

/** So that no two changes are applied together. */
async function untilIdle(): Promise<void> {
  await setImmediate()
  while (pending.count > 0) await sleep(25)
}

const ignore = (): void => undefined
const warnings: string[] = []
const warn = (message: string, fields?: unknown): void =>
  void warnings.push(`${message} ${JSON.stringify(fields)}`)
const log = { debug: ignore, info: ignore, warn, error: warn, child: () => log }
const options = {
  entropy: { integer: () => 0 } as unknown as Entropy,
  machineId: idOf(0),
  facts: { name: 'n1' },
  address: () => '10.77.0.1',
  store,
  clock,
  log,
  signal: new AbortController().signal,
  prepareBridges: ignore,
  restoreExemptions: ignore,
  onEncryptionChange: ignore,
  onEvent: ignore,
}

async function startBaseline(): Promise<Pick<MachineOverlay, 'run' | 'status'>> {
  const device = new (await fromBaseline('platform/overlay/device.ts')).KernelOverlay()
  const earlier = await fromBaseline('node/agent/overlay/machine-overlay.ts')
  return new earlier.MachineOverlay({
    ...options,
    overlay: counted(device),
    networksOf: () => ['p0_default'],
  })
}

function start(): MachineOverlay {
  const view = {
    machine: idOf(0),
    containers: new Map(),
    unreachableMachines: new Set<string>(),
    silentMachines: new Set<string>(),
  }
  const shared = { ...options, overlay: counted(new KernelOverlay('/tmp')), view: () => view }
  const serve: NameServer['serve'] = async (_subnet, resolve) => {
    lookUpName = () => (resolve('s0', addressIn(0, 10)) as Partial<NameRecords>).data
  }
  const server = { serve, save: async () => undefined, load: async () => undefined }
  const names = new NameService({ ...options, server })
  const networks: LocalNetworks = new LocalNetworks({
    ...shared,
    onChange: () => names.update(networks),
    onNetworksApplied: ignore,
  })
  networks.setContainers(
    containers
      .filter(({ target }) => target.machine === idOf(0))
      .map(({ target: { address, unit }, network }) => ({
        address,
        unit,
        networks: [network],
        project: undefined,
        isInternal: false,
        setsHostname: false,
        hasRun: true,
        releasedMs: undefined,
      })),
  )
  const machineOverlay = new MachineOverlay({
    ...shared,
    names,
    machines: followMachines(shared),
    lastAckedSentAtMs: () => undefined,
    usedMachines: () => new Set<string>(),
    avoid: ignore,
    onPortsApplied: ignore,
    onReady: () => undefined,
  })
  machineOverlay.onBootRecorded()
  return machineOverlay
}

function ownMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

/** Of this process and its children. The kernel counts the latter in hundredths of a second. */
function processorMs(): number {
  const [user, system] =
    readFileSync('/proc/self/stat', 'utf8').split(') ')[1]?.split(' ').slice(13) ?? []
  return ownMs() + (Number(user) + Number(system)) * 10
}

const link =
  'ip link add eth0 up type veth; ip link set veth0 up; ip address add 10.77.0.1/24 dev eth0'
execFileSync('sh', ['-ec', `ip link set lo up; ${link}`])
const overlay = baseline === undefined ? start() : await startBaseline()
void overlay.run()
for (let tries = 0; overlay.status.kind !== 'ready'; tries += 1) {
  assert(tries < 1000, `the overlay does not start: ${warnings.join('; ')}`)
  await sleep(100)
}
await untilIdle()
warnings.length = 0

/** The changes of a container that is replaced. */
const steps = ['stops', 'is gone', 'starts', 'is ready']
const replacements = Math.ceil(changeCount / steps.length)
const startMs = processorMs()
let lookUpMs = 0
for (let at = 0; at < replacements; at += 1) {
  // Ten replacements in a row have one service with a port, and all replacements are spread evenly over the networks.
  const service = Math.floor((at * networkCount) / 5 / replacements) * 10 + (at % 10)
  const container = containers[service * replicas + 1]
  assert(container !== undefined, 'the number of networks is a multiple of 5')
  for (const step of steps) {
    commit(recordsOf(container, step === 'is ready'), step === 'is gone')
    await untilIdle()
    const beforeMs = ownMs()
    assert(lookUpName() !== undefined, 'the name resolves')
    lookUpMs += ownMs() - beforeMs
  }
}
assert(warnings.length === 0, warnings.join('; '))
const times = [processorMs() - startMs, lookUpMs].map((ms) => ms / replacements / steps.length)
process.stdout.write(`${times.join(' ')}\n`, () => process.exit())
