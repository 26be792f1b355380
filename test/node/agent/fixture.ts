/**
 * One machine in simulated time: its agent, its engine, a store, and voters whose responses the test controls.
 */
import { KnownMachines } from '../../../src/node/cluster-state/known-machines.ts'
import type { UnitReport } from '../../../src/node/replica/report-messages.ts'
import { SeededRandom } from '../../support/random.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { clusterId, machineId, type MachineId } from '../../../src/base/ids.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { EventRecord } from '../../../src/core/records/schemas/event.ts'
import type { UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import { Agent } from '../../../src/node/agent/agent.ts'
import type { AgentOptions } from '../../../src/node/agent/agent-options.ts'
import { readEvents } from '../../../src/node/cluster-state/events.ts'
import { eventsMax } from '../../../src/node/leader/housekeeping.ts'
import type { HeartbeatTarget } from '../../../src/node/agent/status/heartbeat.ts'
import type {
  Heartbeat,
  AgentHeartbeatResponse,
} from '../../../src/node/replica/heartbeat-messages.ts'
import type { Containers } from '../../../src/ports/engine/containers.ts'
import type { Host } from '../../../src/ports/host/host.ts'
import type { Log } from '../../../src/ports/log.ts'
import type { Metrics } from '../../../src/ports/metrics.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { SimulatedEngine, type SimulatedEngineOptions } from '../../sim/ports/engine/engine.ts'
import { seededEntropy } from '../../sim/ports/entropy.ts'
import { SimulatedFencer } from '../../sim/ports/fencer.ts'
import { SimulatedSystemd } from '../../sim/ports/host-units.ts'
import { SimulatedSecretFiles } from '../../sim/ports/secret-files.ts'
import { noBlobs, SimulatedNetworks } from '../../sim/ports/engine/networks.ts'
import { SimulatedOverlay } from '../../sim/ports/overlay.ts'
import { SimulatedSocketServer } from '../../sim/ports/socket-server.ts'
import { noVolumes } from '../../sim/ports/engine/volumes.ts'
import { LocalStore } from '../../support/local-store.ts'
import { SimulatedFloatingDevice } from '../../sim/ports/floating-addresses.ts'
import { NameService } from '../../../src/node/agent/overlay/name-service.ts'
import type { VolumeStore } from '../../../src/ports/engine/volume-store.ts'
import { noVolumeStore } from '../../sim/ports/engine/volume-store.ts'
import { systemdText } from '../../support/unit-state.ts'
import { SimulatedAccessLogFiles } from '../../sim/ports/access-log-files.ts'

const jobReports = {
  send: async () => undefined,
  isNeeded: async () => false,
  mayStart: async () => true,
}

export const ownId = machineId('1'.repeat(32))
export const cluster = clusterId('c'.repeat(32))

export const silentLog: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => silentLog,
}
export const ignoredMetrics: Metrics = {
  count: () => undefined,
  gauge: () => undefined,
  observe: () => undefined,
}

export interface SentHeartbeat {
  readonly to: MachineId
  readonly atMs: number
  readonly heartbeat: Heartbeat
}

export interface AgentFixtureOptions {
  readonly liveRestore?: boolean
  readonly volumeStore?: Partial<VolumeStore>
  readonly unsupported?: SimulatedEngineOptions['unsupported']
  /** The images that can be pulled. */
  readonly registry?: readonly string[]
}

export class AgentFixture {
  readonly random = new SeededRandom(7)
  readonly time = new SimulatedTime(this.random.fork())
  readonly store = new LocalStore()
  readonly engine: SimulatedEngine
  readonly fencer: SimulatedFencer
  /** The state directory. */
  readonly disk = new SimulatedDisk(new SeededRandom(8))
  readonly files = new Map<string, string>()
  /** The mount points of the machine. Undefined if the kernel does not report them. */
  mountPoints: readonly string[] | Error | undefined
  devices: Host['devices'] = () => Promise.resolve(undefined)
  readonly reservedPorts: number[] = []
  /** While true, every access to the disk of the container engine hangs. */
  engineDiskHangs = false
  readonly networks = new SimulatedNetworks()
  readonly blobs = { ...noBlobs }
  readonly secretFiles = new SimulatedSecretFiles()
  /** The voter's response to a request for a secret. */
  fetchSecret: AgentOptions['fetchSecret'] = () =>
    Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no voter answers'))
  readonly heartbeats: SentHeartbeat[] = []
  voters: readonly MachineId[] = [ownId, machineId('2'.repeat(32)), machineId('3'.repeat(32))]
  respondToHeartbeat: (to: MachineId, heartbeat: Heartbeat) => Promise<AgentHeartbeatResponse> =
    () => Promise.resolve({ term: 1, verdict: 'ok' })
  readonly reports: UnitReport[] = []
  bootId = 'boot-1'
  agent: Agent
  /** The engine as the agent sees it. A test may replace it to count calls. */
  containers: Containers
  readonly #volumeStore: AgentFixtureOptions['volumeStore']

  constructor({
    liveRestore = true,
    registry = [],
    unsupported,
    volumeStore,
  }: AgentFixtureOptions = {}) {
    this.#volumeStore = volumeStore
    const { time, random } = this
    this.engine = new SimulatedEngine({
      time,
      random: random.fork(),
      liveRestore,
      registry,
      unsupported,
    })
    this.containers = this.engine
    this.fencer = new SimulatedFencer(time, random.fork(), this.engine, 1)
    this.agent = this.makeAgent()
  }

  makeAgent(): Agent {
    const clock = new SimulatedClock(this.time, this.random.fork())
    return new Agent({
      networks: this.networks,
      volumes: noVolumes,
      volumeStore: { ...noVolumeStore(), ...this.#volumeStore },
      hostUnits: new SimulatedSystemd(this.time).connect(),
      overlay: new SimulatedOverlay(),
      kernelNetwork: new SimulatedOverlay(),
      floatingDevice: new SimulatedFloatingDevice().connect(clock),
      names: new NameService({
        server: new SimulatedOverlay(),
        clock,
        entropy: seededEntropy(new SeededRandom(1)),
        log: silentLog,
        signal: new AbortController().signal,
      }),
      socketServer: new SimulatedSocketServer(),
      blobs: this.blobs,
      proposeImage: () => Promise.reject(new Error('no leader')),
      copyImage: async () => false,
      machineId: ownId,
      clusterId: cluster,
      store: this.store,
      containers: this.containers,
      disk: this.disk.mount(),
      fencer: this.fencer.connect(clock, () => Promise.resolve()),
      clock,
      entropy: seededEntropy(this.random.fork()),
      host: this.#host(),
      log: silentLog,
      metrics: ignoredMetrics,
      facts: {
        name: 'n1',
        keyHash: 'a'.repeat(64),
        metadata: { disk: 'ssd' },
        durable: true,
        version: '0.1.0',
        architecture: 'amd64',
        featureLevel: 1,
      },
      address: () => '10.0.0.1',
      onDuplicateIdentity: () => undefined,
      ...this.#voterCalls(),
      fetchSecret: (request) => this.fetchSecret(request),
      secretFiles: this.secretFiles,
      accessLogFiles: new SimulatedAccessLogFiles(),
      proxyFiles: new SimulatedSecretFiles(),
      fetchLogin: () => Promise.reject(new Error('no voter')),
      fetchCertificate: () => Promise.reject(new Error('no voter')),
      plainPort: 7380,
      resultDirectories: this.engine.resultDirectories,
      jobReports,
      memberId: () => 1,
      machines: new KnownMachines(),
    })
  }

  #voterCalls(): Pick<AgentOptions, 'heartbeats' | 'sendReports' | 'askUnconfirmed'> {
    return {
      heartbeats: {
        targets: () => this.voters.map((machine): HeartbeatTarget => ({ machine })),
        send: ({ machine }, heartbeat) => {
          this.heartbeats.push({ to: machine, atMs: this.time.nowMs, heartbeat })
          return this.respondToHeartbeat(machine, heartbeat)
        },
      },
      askUnconfirmed: async () => [],
      sendReports: async (_voter, { reports }) => {
        this.reports.push(...reports)
        return { term: 1 }
      },
    }
  }

  #host(): Host {
    return {
      hostname: () => 'n1',
      facts: () =>
        Promise.resolve({
          uuid: undefined,
          macs: [],
          bootId: this.bootId,
          cpus: 4,
          memoryBytes: 2 ** 33,
          kernel: '6.1',
        }),
      memory: () => Promise.resolve(undefined),
      usage: () => Promise.resolve(undefined),
      containersWithProcesses: (ids) => {
        const runningIds = this.engine.running.map(({ id }) => id)
        return Promise.resolve(new Set(runningIds.filter((id) => ids.includes(id))))
      },
      mountPoints: async () => {
        if (this.mountPoints instanceof Error) throw this.mountPoints
        return this.mountPoints
      },
      pathState: () => Promise.resolve(undefined),
      devices: () => this.devices(),
      detectFileSystemFailure: () => this.#resolveUnlessDiskHangs(undefined),
      pressure: () => Promise.resolve(undefined),
      kernelResources: () => Promise.resolve([]),
      hasEngineFirewallRules: () => Promise.resolve(undefined),
      reservePorts: async (ports) => {
        this.reservedPorts.push(...ports)
        return true
      },
      readTextFile: (path) => {
        const text = this.files.get(path) ?? null
        return path.startsWith('/var/lib/docker/')
          ? this.#resolveUnlessDiskHangs(text)
          : Promise.resolve(text)
      },
      exit: () => {
        throw new Error('the agent ended the process')
      },
    }
  }

  #resolveUnlessDiskHangs<T>(response: T): Promise<T> {
    return this.engineDiskHangs ? new Promise(() => undefined) : Promise.resolve(response)
  }

  /** Stops the agent and starts a new one, as an upgrade of the binary does. */
  async restartAgent(): Promise<void> {
    await this.agent.stop()
    this.agent = this.makeAgent()
    this.agent.start()
  }

  /** Stores the reported states, as the leader does. */
  storeStates(): void {
    for (const state of this.agent.unitStates())
      this.store.put(keyspace.states.put(state, ownId, state.unit))
  }

  /** Submits and places a unit with these `[Service]` lines. */
  place(name: string, service: readonly string[], options: PlaceOptions = {}): void {
    const { desired = 'launched', hash = 'hash-1', unit = [] } = options
    const file = ['[Unit]', ...unit, '[Service]', ...service].join('\n')
    const record = { v: 1, name, file, hash, desired, submittedMs: 0 } as const
    const placement = { v: 1, unit: name, machine: ownId, desired, hash, placedMs: 0 } as const
    this.store.put(
      keyspace.units.put(record, name),
      keyspace.placements.put(placement, ownId, name),
    )
  }

  unplace(name: string): void {
    this.store.put({ kind: 'delete', key: keyspace.placements.key(ownId, name) })
  }

  state(name: string): UnitStateRecord | undefined {
    return this.agent.unitStates().find(({ unit }) => unit === name)
  }

  /** The state of a unit, such as `active/running`. */
  stateText(name: string): string | undefined {
    const state = this.state(name)
    return state && systemdText(state)
  }

  /**
   * Runs the simulation until `condition` holds, and returns how many milliseconds that took. Rejects after
   * `limitMs`.
   */
  async until(what: string, condition: () => boolean, limitMs = 60_000): Promise<number> {
    const startMs = this.time.nowMs
    if (await this.time.runUntil(condition, limitMs)) return this.time.nowMs - startMs
    const states = this.agent
      .unitStates()
      .map((state) => `${state.unit} ${systemdText(state)} ${state.message}`)
    throw new Error(`not within ${limitMs / 1000} s: ${what}; ${states.join(', ')}`)
  }

  untilState(name: string, expected: string): Promise<number> {
    return this.until(`${name} is ${expected}`, () => this.stateText(name) === expected)
  }

  async events(): Promise<readonly EventRecord[]> {
    return (await readEvents(this.store, eventsMax)).events
  }
}

export interface PlaceOptions {
  readonly desired?: 'loaded' | 'launched'
  readonly hash?: string
  /** Lines of `[Unit]`. */
  readonly unit?: readonly string[]
}

export const sleepUnitLines = ['ExecStart=/usr/bin/docker run busybox:jangada sleep 100000']
