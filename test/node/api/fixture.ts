/**
 * The API of one node, backed by a real store with the initial records of a new cluster. Requests are injected into
 * fastify without a socket.
 */
import { Readable } from 'node:stream'
import { JangadaError } from '../../../src/base/errors.ts'
import { machineId, type MachineId } from '../../../src/base/ids.ts'
import { probeAddressCall } from '../../../src/node/agent/floating-addresses.ts'
import { inspectCall } from '../../../src/node/agent/status/inspection.ts'
import { usageCall } from '../../../src/node/agent/status/usage.ts'
import { lastUsesCall, readAuditCall } from '../../../src/node/audit/messages.ts'
import { bootsCall } from '../../../src/node/boot/boots-call.ts'
import type { Call, Sent } from '../../../src/node/wire/calls.ts'
import { SeededRandom } from '../../support/random.ts'
import { binaryFeatureLevel } from '../../../src/core/records/features.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { PlacementRecord, UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import { type Api, createApi } from '../../../src/node/api/api.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import type { ApiClient } from '../../../src/node/api/route.ts'
import { AuditLog } from '../../../src/node/audit/audit-log.ts'
import { createCluster, type InitOutcome } from '../../../src/node/enrol/init.ts'
import { compareSecret } from '../../../src/node/secrets/secrets.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { issueUserCertificate, type UserCertificateRequest } from '../../../src/node/enrol/users.ts'
import { nodeCrypto } from '../../../src/platform/crypto/crypto.ts'
import { kernelEntropy } from '../../../src/platform/crypto/entropy.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import type { Log } from '../../../src/ports/log.ts'
import { fixedLogs } from '../../support/fixed-logs.ts'
import { LocalStore } from '../../support/local-store.ts'
import { reusedIdentity } from '../../support/reused-identity.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { runs } from '../../support/unit-state.ts'
import { inject } from './shared-app.ts'
import { healthyInspection } from '../../support/inspection.ts'
import { VolumeClient } from '../../../src/node/volumes/client.ts'

export const silentLog: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => silentLog,
}

export const crypto = nodeCrypto()
export const entropy = kernelEntropy()
export const clock = systemClock()

export const ids = {
  n1: machineId('1'.repeat(32)),
  n2: machineId('2'.repeat(32)),
  n3: machineId('3'.repeat(32)),
}

export interface Node {
  readonly store: LocalStore
  readonly init: InitOutcome
  readonly context: ApiContext
  readonly api: Api
  /**
   * Sends a request. Without `options`, the request comes through the unix socket, where everything is allowed.
   */
  readonly ask: (
    method: string,
    path: string,
    body?: unknown,
    options?: AskOptions,
  ) => Promise<TestResponse>
}

export interface AskOptions extends Partial<ApiClient> {
  /** Default: only the content type of the body. */
  readonly headers?: Readonly<Record<string, string>>
  /** A body that is not JSON. */
  readonly upload?: AsyncIterable<Uint8Array>
}

export interface TestResponse {
  readonly status: number
  /** JSON of the shape that the test expects. */
  readonly value: any // oxlint-disable-line typescript/no-explicit-any
  readonly text: string
  readonly headers: Readonly<Record<string, unknown>>
}

/** The machine that answers when the API connects to any address. */
const connectedMachineId = 'b'.repeat(32)

const fixedMetrics: Pick<ApiContext, 'metricsText' | 'machineMetrics' | 'metricsHistory'> = {
  metricsText: async () => 'jangada_up 1\n',
  machineMetrics: async ({ name }) => `# The metrics of ${name}\n`,
  metricsHistory: {
    read: async () => ({ startMs: 0, stepMs: 10_000, series: { cpuCores: [null, 0.5] } }),
    requestRates: async (subjects) => subjects.map(() => null),
    machineLoads: async () => ({
      atMs: 0,
      machines: Object.values(ids).map((id) => ({ machine: id, cpuCores: 1, memoryBytes: 1 })),
    }),
  },
}

const createTestCluster = (name: string): Promise<InitOutcome> =>
  createCluster(
    { ...reusedIdentity(name), clock },
    {
      machineId: ids.n1,
      facts: { name: 'n1', uuid: '', macs: ['52:54:00:00:00:01'], address: '10.77.0.1' },
      settings: {
        voters: 3,
        admission: 'sticky',
        status: 'full',
        featureLevel: binaryFeatureLevel,
      },
    },
  )

/** The parts of a node that have nothing to report unless a test replaces them. */
const idleServices = {
  listBackups: async () => ({ backups: [], unreadable: [] }),
  sendWakeOnLanFrom: async () => [],
  autoscalers: {
    lastRounds: async () => [],
    readUrl: async () => ({ kind: 'number', value: 0 }),
  },
  askBmc: () => Promise.reject(new Error('this test has no BMC')),
  preparePowerOff: async () => ({ subnets: [], problem: '' }),
  acme: { checkDirectory: async () => 'this test has no ACME directory' },
  sendTestAlert: async () => ({ kind: 'accepted' }),
} satisfies Partial<ApiContext>

/** How all machines answer one call. */
interface Answer {
  readonly call: Call
  readonly respond: (machine: MachineId, request: unknown) => Promise<unknown>
}

export const answering = <Request, Response>(
  call: Call<Request, Response>,
  respond: (machine: MachineId, request: Request) => Promise<Sent<Response>>,
): Answer => ({
  call,
  respond: (machine, request) => respond(machine, call.checkRequest(request)),
})

export interface NodeChanges extends Partial<ApiContext> {
  readonly answers?: readonly Answer[]
}

const idleAnswers = (audit: AuditLog): readonly Answer[] => [
  answering(readAuditCall, async (machine, query) => (machine === ids.n1 ? audit.read(query) : [])),
  answering(lastUsesCall, async (machine) => (machine === ids.n1 ? audit.lastUses() : {})),
  answering(inspectCall, async () => healthyInspection),
  answering(usageCall, async () => []),
  answering(bootsCall, async () => ({ wallMs: 0, boots: [] })),
  answering(probeAddressCall, async () => ({})),
]

/** The first answer to a call counts. Responses are not checked, so that a test can send what no honest machine would. */
const askingOf =
  (answers: readonly Answer[]): ApiContext['askMachine'] =>
  (machine, call, request) =>
    answers.find((each) => each.call === call)!.respond(machine, request) as Promise<never>

/** Nodes with the same `clusterName` have the same keys and admin token, but each has its own store. */
export async function makeNode(
  { answers = [], ...changes }: NodeChanges = {},
  clusterName = 'default',
): Promise<Node> {
  const store = new LocalStore()
  const init = await createTestCluster(clusterName)
  store.put(...init.operations)
  const disk = new SimulatedDisk(new SeededRandom(1)).mount()
  // Timers are disabled because they would keep the test process alive.
  const clockWithoutTimers = { ...clock, after: () => ({ cancel: () => undefined }) }
  const audit = new AuditLog({ disk, clock: clockWithoutTimers, log: silentLog })
  const context: ApiContext = {
    connect: async () => connectedMachineId,
    clusterId: init.clusterId,
    machineId: ids.n1,
    machineName: 'n1',
    version: '0.1.0',
    store,
    crypto,
    clock,
    entropy,
    log: silentLog,
    audit,
    askMachine: askingOf([...answers, ...idleAnswers(audit)]),
    rotateCa: () => Promise.reject(new Error('this test rotates no CA')),
    ...fixedMetrics,
    enrol: async () => {
      throw new Error('this test enrols no machine')
    },
    renew: async (peer) => ({ certificatePem: `for ${peer.machineId}` }),
    issueUserCertificate: (request) => issueForUser(store, init, request),
    resolveImage: async () => ({ digest: `sha256:${'1'.repeat(64)}`, architectures: [] }),
    secretMatches: (request) => compareSecretAsVoter(store, init, request),
    transferLeader: async () => undefined,
    quorum: async () => {
      throw new JangadaError('JGD_NO_QUORUM', 'there is no leader')
    },
    askScheduler: async () => null,
    logs: fixedLogs(),
    unitExec: () => {
      throw new Error('this test runs no command')
    },
    volumeClient: new VolumeClient({
      store,
      connect: () => Promise.reject(new JangadaError('JGD_UNREACHABLE', 'this test has one node')),
    }),
    ...idleServices,
    ...changes,
  }
  const api = createApi(context)
  return { store, init, context, api, ask: requestFunction(api) }
}

/** Compares a value with a stored secret as a voter does, with the cluster's keys. */
async function compareSecretAsVoter(
  store: LocalStore,
  init: Node['init'],
  request: Parameters<typeof compareSecret>[1],
): ReturnType<typeof compareSecret> {
  const key = await crypto.importKey(init.files.privateKeyPem)
  const clusterKeys = new ClusterKeys({ machineId: ids.n1, key, store, crypto })
  return compareSecret({ store, clusterKeys }, request)
}

/** Issues the certificate as a voter does, with the CA's key. */
async function issueForUser(
  store: LocalStore,
  { files, clusterId }: InitOutcome,
  request: UserCertificateRequest,
): Promise<string> {
  const key = await crypto.importKey(files.privateKeyPem)
  const clusterKeys = new ClusterKeys({ machineId: ids.n1, key, store, crypto })
  const response = await issueUserCertificate({ clusterId, crypto, clock, clusterKeys }, request)
  return response.certificatePem
}

function requestFunction(api: Api): Node['ask'] {
  return async (method, url, body, { headers, upload, ...client } = {}) => {
    const type = upload === undefined ? 'application/json' : 'application/octet-stream'
    const payload = upload === undefined ? JSON.stringify(body) : Readable.from(upload)
    const response = await inject(api, client, {
      method,
      url,
      headers: headers ?? (payload === undefined ? {} : { 'content-type': type }),
      ...(payload === undefined ? {} : { payload }),
    })
    const text = response.body
    const isJson = String(response.headers['content-type']).startsWith('application/json')
    const value = isJson && text !== '' ? JSON.parse(text) : undefined
    return { status: response.statusCode, value, text, headers: response.headers }
  }
}

/** Returns the operation that writes a machine record. */
export const machine = (
  id: MachineId,
  name: string,
  changes: Partial<MachineRecord> = {},
): ReturnType<typeof keyspace.machines.put> =>
  keyspace.machines.put(
    {
      v: 1,
      id,
      name,
      address: `10.77.0.${name.slice(1)}`,
      keyHash: 'a'.repeat(64),
      metadata: {},
      status: 'ready',
      statusSinceMs: 1,
      bootId: 'boot',
      cpus: 2,
      memoryBytes: 1,
      roleCeiling: 'voter',
      durable: true,
      version: '0.1.0',
      featureLevel: 1,
      architecture: 'amd64',
      liveRestore: true,
      ...changes,
    },
    id,
  )

/** Returns the operation that writes a placement. */
export const placement = (
  unit: string,
  on: MachineId,
  changes: Partial<PlacementRecord> = {},
): ReturnType<typeof keyspace.placements.put> =>
  keyspace.placements.put(
    { v: 1, unit, machine: on, desired: 'launched', hash: 'h', placedMs: 1, ...changes },
    on,
    unit,
  )

/** Returns the operation that writes a unit state for the current placement. */
export function putUnitState(
  node: Pick<Node, 'store'>,
  unit: string,
  on: MachineId,
  changes: Partial<UnitStateRecord> = {},
): ReturnType<typeof keyspace.states.put> {
  const response = node.store.store.range({ key: keyspace.placements.key(on, unit) })
  const generation = response.kind === 'range' ? (response.result.items[0]?.createRevision ?? 0) : 0
  return keyspace.states.put(
    {
      v: 1,
      unit,
      machine: on,
      generation,
      hash: 'h',
      runId: 1,
      run: runs.running,
      containerId: 'c',
      image: 'busybox',
      imageDigest: '',
      restarts: 0,
      sinceMs: 1,
      message: '',
      ...changes,
    },
    on,
    unit,
  )
}

export const unitFile = (runArguments = 'busybox true', moreLines = ''): string =>
  `[Unit]\nDescription=A unit\n[Service]\nExecStart=/usr/bin/docker run ${runArguments}\n${moreLines}`
