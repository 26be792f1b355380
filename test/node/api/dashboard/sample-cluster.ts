/**
 * A node whose store holds a sample cluster of any size, with data for every dashboard page. No leader or agent runs,
 * so this fixture writes their records, and fakes the responses of other machines.
 */
import { Readable } from 'node:stream'
import { machineId, type MachineId, memberId } from '../../../../src/base/ids.ts'
import { emptyHistory } from '../../../../src/core/jobs/progress.ts'
import { toRanges } from '../../../../src/core/jobs/rows.ts'
import { applyBootStep } from '../../../../src/core/netboot/boots/boot.ts'
import { parseMac } from '../../../../src/core/netboot/hardware.ts'
import type { JobRecord, JobStatusRecord } from '../../../../src/core/records/schemas/job.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../../src/core/records/schemas/event.ts'
import type { UnitStateRecord } from '../../../../src/core/records/schemas/unit.ts'
import { bootsCall, type BootsOfNode } from '../../../../src/node/boot/boots-call.ts'
import { encodeResults } from '../../../../src/node/workloads/jobs/packs.ts'
import { loadRenderer } from '../../../../src/platform/dashboard.ts'
import { fixedLogs, linesOf } from '../../../support/fixed-logs.ts'
import { runs } from '../../../support/unit-state.ts'
import { memoryBlobs } from '../../workloads/jobs/memory-blobs.ts'
import {
  answering,
  clock,
  ids,
  machine,
  makeNode,
  type Node,
  type NodeChanges,
  placement,
  putUnitState,
  unitFile,
} from '../fixture.ts'
import { putInstance, putJob } from '../sample-jobs.ts'
import { sampleForecast } from './sample-forecast.ts'
import { deployShop, judge } from './sample-shop.ts'

const gibibyte = 2 ** 30
const minuteMs = 60_000
export const pendingId = machineId('e'.repeat(32))

/** The id of machine n1, n2, … */
export const idOf = (number: number): MachineId =>
  number === 1 ? ids.n1 : machineId(number.toString(16).padStart(8, '0').repeat(4))

export const fileOf = (description: string, run: string, more = ''): string =>
  `[Unit]\nDescription=${description}\n\n[Service]\nRestart=always\nExecStart=/usr/bin/docker run ${run}\n${more}`

export interface SampleOptions {
  readonly machines: number
  readonly perRack: number
  /** The node stops following the cluster when this aborts. */
  readonly stopSignal: AbortSignal
  readonly context?: NodeChanges
}

/** The last machine is lost, and the one before it has a full disk. */
export async function sampleMachines(options: SampleOptions): Promise<Node> {
  const { machines, perRack, stopSignal } = options
  const node = await makeNode({
    dashboard: { loadRenderer, stopSignal },
    ...inventedResponses(machines),
    ...options.context,
  })
  const sinceMs = clock.wallMs() - 3 * minuteMs
  const message =
    'the disk at /var/lib/docker is 96 % full; remove images with "docker image prune"'
  const condition = {
    type: 'DiskPressure',
    status: true,
    reason: 'DiskFull',
    message,
    sinceMs,
  } as const
  for (let number = 1; number <= machines; number += 1) {
    node.store.put(
      machine(idOf(number), `n${number}`, {
        address: `10.77.${number >> 8}.${number & 255}`,
        cpus: 16,
        memoryBytes: 64 * gibibyte,
        metadata: { 'failure-domain': `rack-${Math.ceil(number / perRack)}`, disk: 'ssd' },
        statusSinceMs: number === machines ? sinceMs : sinceMs - 9000 * minuteMs,
        ...(number === machines && { status: 'lost' }),
        ...(number === machines - 1 && { conditions: [condition] }),
      }),
    )
  }
  const voters = [1, 2, 3]
  for (const id of voters) {
    const number = 1 + (id - 1) * perRack
    const member = { memberId: id, machineId: idOf(number), address: `10.77.0.${number}:7382` }
    node.store.put(
      keyspace.members.put({ v: 1, ...member, incarnation: 'i', addedMs: 1 }, String(id)),
    )
  }
  node.store.leadership = { ...node.store.leadership, voters: voters.map(memberId) }
  return node
}

/** Places the unit, and reports its state, as the leader and the agent would. */
export function runOn(
  node: Node,
  unit: string,
  number: number,
  changes: Partial<UnitStateRecord> = {},
): void {
  node.store.put(placement(unit, idOf(number)))
  const sinceMs = clock.wallMs() - (7 + 13 * number) * minuteMs
  node.store.put(putUnitState(node, unit, idOf(number), { sinceMs, ...changes }))
}

/**
 * Twelve machines in three failure domains, with templates, a project, jobs, a failing unit, a volume, key-value entries
 * and a pending machine.
 */
export async function sampleCluster(
  stopSignal: AbortSignal,
  context: NodeChanges = {},
): Promise<Node> {
  const node = await sampleMachines({ machines: 12, perRack: 4, stopSignal, context })
  const submit = (name: string, body: object) => node.ask('PUT', `/v1/units/${name}`, body)
  const conflicts = '\n[X-Fleet]\nConflicts=web@*.service\n'
  await submit('web@.service', { file: fileOf('Web server', '-m 512m nginx:1.27', conflicts) })
  await submit('browser@.service', { file: fileOf('A person in the load test', 'chromium:156') })
  for (const [prefix, image, count] of [
    ['web', 'nginx:1.27', 3],
    ['browser', 'chromium:156', 40],
  ] as const) {
    for (let at = 1; at <= count; at += 1) {
      await submit(`${prefix}@${at}.service`, { desired: 'launched' })
      runOn(node, `${prefix}@${at}.service`, 1 + ((at * 3) % 11), { image })
    }
  }
  await submit('db.service', {
    file: fileOf('Database', '-v db:/data postgres:17'),
    desired: 'launched',
  })
  runOn(node, 'db.service', 2, { image: 'postgres:17' })
  const volume = { name: 'db', machine: idOf(2), driver: 'local', unit: 'db.service' }
  node.store.put(
    keyspace.volumes.put({ v: 1, ...volume, sinceMs: clock.wallMs() - 9e8 }, idOf(2), 'db'),
  )
  putCopies(node)
  await submit('mail.service', {
    file: fileOf('Mail', 'exim:4 --password hunter2'),
    desired: 'launched',
  })
  const failure = 'exit code 1: "password hunter2 is wrong"'
  runOn(node, 'mail.service', 5, {
    image: 'exim:4',
    run: runs.failed,
    restarts: 5,
    message: failure,
  })
  await addShop(node)
  for (const [name, wanted] of [
    ['web@', 3],
    ['browser@', 40],
    ['db', 1],
  ] as const)
    await judge(node, `${name}.service`, wanted)
  await judge(node, 'mail.service', 1, {
    phase: 'blocked',
    counts: { wanted: 1, updated: 1, ready: 0 },
    waitsFor: { unit: 'mail.service', hash: '', kind: 'failure', reason: failure },
  })
  await node.ask('PUT', '/v1/kv?key=/config/shop/currency', { value: 'EUR' })
  await node.ask('PUT', '/v1/kv?key=/locks/reports/9f86d081884c7d659a2feaa0c55ad015a3bf4f1b', {
    value: 'n4',
  })
  await addJobs(node)
  addProblems(node, failure)
  return node
}

async function addShop(node: Node): Promise<void> {
  await deployShop(node)
  const web = (tag: string, ageMs: number, health: 'healthy' | 'starting' = 'healthy') => ({
    image: `ghcr.io/acme/shop:${tag}`,
    sinceMs: clock.wallMs() - ageMs,
    run: { ...runs.running, health },
  })
  for (const [name, number, state] of [
    ['proxy@1', 1, { image: 'caddy:2.10' }],
    ['proxy@2', 2, { image: 'caddy:2.10' }],
    ['web@1', 1, web('2.4.1', 62_000)],
    ['web@2', 2, web('2.4.1', 34_000)],
    ['web@3', 3, web('2.4.1', 4000, 'starting')],
    ['web@4', 1, web('2.3.0', 72e5)],
    ['worker@1', 2, { image: 'ghcr.io/acme/shop-mailer:1.8' }],
    ['db@1', 3, { image: 'postgres:17' }],
  ] as const)
    runOn(node, `shop-${name}.service`, number, { sinceMs: clock.wallMs() - 3e8, ...state })
  const volume = {
    name: 'shop_pgdata',
    machine: idOf(3),
    driver: 'local',
    unit: 'shop-db@1.service',
  }
  const record = { v: 1, ...volume, sinceMs: clock.wallMs() - 3e8 } as const
  node.store.put(keyspace.volumes.put(record, volume.machine, volume.name))
}

/**
 * Adds sample jobs. The job named `load` is running, and the loss of a machine has interrupted some of its instances.
 */
const blockedByQuota = {
  isBlocked: true,
  message: 'its results cannot be stored: the results of all jobs fill their quota of 2048 MiB',
  publicMessage: 'its results cannot be stored',
} as const

async function addJobs(node: Node): Promise<void> {
  const nowMs = clock.wallMs()
  const file = unitFile('-m 512m person:3 --name ${NAME} --city ${CITY}')
  const counts = { total: 5000, done: 3120, failed: 3, running: 60, waiting: 4, retries: 7 }
  const status = { ...counts, interruptions: 2, resultBytes: 41e6, startedMs: nowMs - 6 * minuteMs }
  const load = putJob(node, 'load', status, { file, parallel: 64, attempts: 2 })
  putHistory(node, load, status, nowMs)
  for (let row = 3124; row < 3188; row += 1) {
    const unit = putInstance(node, load, row, { NAME: 'ana', CITY: 'Olinda' })
    const failure = row === 3126 && ({ run: runs.failed, message: 'exit code 1' } as const)
    if (row < 3184)
      runOn(node, unit, 1 + (row % 10), {
        image: 'person:Olinda',
        sinceMs: nowMs - 100 * (3200 - row),
        ...failure,
      })
  }
  await putFailures(node, load, [412, 1730, 1733])
  for (const row of [1801, 1802]) {
    const place = { machine: idOf(12), machineName: 'n12', cause: 'lost' } as const
    const record = {
      ...place,
      unit: `load@${row}.service`,
      rows: toRanges([row]),
      atMs: nowMs - 3 * minuteMs,
    }
    node.store.put(keyspace.jobInterruptions.put({ v: 1, ...record }, 'load', String(row)))
  }
  const ended = (agoMs: number) => ({ startedMs: nowMs - agoMs - 200_000, endedMs: nowMs - agoMs })
  for (const [name, other] of Object.entries({
    render: { total: 240, done: 96, running: 12, startedMs: nowMs - 5e6, ...blockedByQuota },
    import: {
      total: 12,
      done: 11,
      failed: 1,
      state: 'failed',
      message: '1 row has failed',
      publicMessage: '1 row has failed',
      ...ended(9e5),
    },
    thumbnails: { total: 80_000, done: 80_000, state: 'succeeded', ...ended(3e7) },
  } as const)) {
    putHistory(node, putJob(node, name, other), other, 'endedMs' in other ? other.endedMs : nowMs)
  }
  await node.ask('PUT', '/v1/schedules/nightly', { cron: '0 3 * * *', job: { file: unitFile() } })
  const event = { kind: 'job.started', severity: 'info', unit: 'load@.service' } as const
  const started = eventRecord(status.startedMs, {
    ...event,
    message: 'the job load was started with 5000 rows',
  })
  node.store.put(keyspace.events.put(started, keyspace.eventKey(status.startedMs, event.kind)))
}

/** Stores a progress history that has a dip in the middle, and reaches the given counts at `endMs`. */
function putHistory(
  { store }: Node,
  { name, createdMs }: JobRecord,
  { done = 0, failed = 0, running = 0 }: Partial<JobStatusRecord>,
  endMs: number,
): void {
  const loads = Array.from(
    { length: 90 },
    (_, at) => Math.min(1, at / 5) * (at > 44 && at < 52 ? 0.7 : 1 - noise(at) / 20),
  )
  const sumUpTo = (end: number): number => loads.slice(0, end + 1).reduce((sum, load) => sum + load)
  const samples = loads.map((load, at) => ({
    atMs: Math.round(createdMs + ((endMs - createdMs) * at) / 89),
    running: Math.round(running * load),
    done: Math.round((done * sumUpTo(at)) / sumUpTo(89)),
    failed: Math.min(failed, at < 12 ? 0 : at < 47 ? 1 : 3),
  }))
  store.put(keyspace.jobHistories.put({ ...emptyHistory(1), samples }, name))
}

async function putFailures(
  { store, context }: Node,
  { name }: JobRecord,
  rows: readonly number[],
): Promise<void> {
  const results = rows.map((row, at) => ({
    row,
    status: 'failed' as const,
    exitCode: 1,
    message: 'exit code 1',
    attempt: 2,
    values: { NAME: ['rui', 'bia', 'caio'][at] ?? '', CITY: 'Recife' },
    machine: idOf(3 + at),
    machineName: `n${3 + at}`,
    startedMs: 1,
    finishedMs: 2,
    files: [],
    output: 'signed in\nno response within 30 s\n',
  }))
  const bytes = encodeResults(results)
  const digest = await context.blobs!.receive(Readable.from([bytes]))
  const pack = { digest, bytes: bytes.length, round: 1, done: [], failed: toRanges(rows) }
  store.put(keyspace.jobPacks.put({ v: 1, ...pack }, name, digest))
}

function addProblems({ store }: Node, failure: string): void {
  const atMs = clock.wallMs()
  const events = [
    {
      kind: 'unit.crash-loop',
      message: `mail.service fails repeatedly on n5 (${failure})`,
      unit: 'mail.service',
      machine: idOf(5),
    },
    {
      kind: 'machine.lost',
      message: 'n12 is lost: it has sent no heartbeat for 1 s',
      machine: idOf(12),
    },
  ]
  for (const event of events) {
    store.put(
      keyspace.events.put(
        eventRecord(atMs, { ...event, severity: 'warning' }),
        keyspace.eventKey(atMs, event.kind),
      ),
    )
  }
  const alert = {
    rule: 'JangadaMachineLost',
    subject: idOf(12),
    machine: idOf(12),
    machineName: 'n12',
    unit: '',
  }
  const texts = { summary: 'n12 is lost', description: 'Check its power and its network.' }
  store.put(
    keyspace.alerts.put(
      { v: 1, ...alert, ...texts, severity: 'critical', sinceMs: atMs - 3 * minuteMs },
      alert.rule,
      alert.subject,
    ),
    keyspace.admissions.put(
      {
        v: 1,
        machineId: pendingId,
        state: 'pending',
        keyHash: '7c3e'.repeat(16),
        publicKey: '',
        name: 'n13',
        macs: ['52:54:00:00:00:0d'],
        uuid: '',
        address: '10.77.0.13',
        by: 'nonce',
        tokenId: '',
        roleCeiling: 'worker',
        sticky: false,
        requestedMs: atMs - minuteMs,
        decidedMs: 0,
      },
      pendingId,
    ),
  )
}

/** A number from 0 to 1 that looks random. */
const noise = (at: number): number => (Math.sin(at * 12.9898) * 43_758.5453 + 1e5) % 1

const wave = (size: number): number[] =>
  Array.from(
    { length: 90 },
    (_, at) => size * (1 + Math.sin(at / 14 + size) / 3 + noise(at + size) / 8),
  )

function inventedResponses(machines: number): NodeChanges {
  const member = {
    isVoter: true,
    isReachable: true,
    silentMs: 0,
    lagMs: 0,
    isAtLeast: false,
    lagEntries: 0,
  }
  const mac = parseMac('52:54:00:00:00:0e')!
  const boot = applyBootStep(undefined, mac, { kind: 'discover', client: 'pxe' }, clock.wallMs())
  return {
    blobs: { ...memoryBlobs(), exists: async () => true },
    askForecast: async () => sampleForecast(machines - 1),
    metricsHistory: {
      read: async () => ({
        startMs: clock.wallMs() - 15 * minuteMs,
        stepMs: 10_000,
        series: {
          cpuCores: wave(5),
          memoryBytes: wave(9 * gibibyte),
          networkReceiveBytesPerSecond: wave(4e6),
          networkTransmitBytesPerSecond: wave(1e6),
          diskReadBytesPerSecond: wave(2e4),
          diskWriteBytesPerSecond: wave(3e5),
          requestsPerSecond: wave(40),
          status4xxPerSecond: wave(1.5),
          status5xxPerSecond: wave(0.1),
          latencyP50Ms: wave(18),
          latencyP95Ms: wave(90),
        },
      }),
      requestRates: async (subjects) =>
        subjects.map(() => [38, 2, 1.5, 0.1, 2, 10, 20, 8, 1.6, 0, 0, 0, 0, 1]),
      machineLoads: async () => ({
        atMs: clock.wallMs(),
        machines: Array.from({ length: machines }, (_, at) => ({
          machine: idOf(at + 1),
          cpuCores: 15 * noise(at + 1) ** 2,
          memoryBytes: (12 + 30 * noise(at + 7)) * gibibyte,
        })),
      }),
    },
    quorum: async () => ({
      leader: 1,
      term: 1,
      isJoint: false,
      pendingChange: '',
      members: [1, 2, 3].map((id) => ({ ...member, memberId: id })),
    }),
    answers: [
      answering(bootsCall, async () => ({ wallMs: clock.wallMs(), boots: [boot] }) as BootsOfNode),
    ],
    logs: fixedLogs({
      past: () =>
        linesOf(['listening on port 80', 'GET /cart 200 <b>12 ms</b>'], 1000 * clock.wallMs()),
    }),
  }
}

export async function createTokenText(
  node: Node,
  role: string,
  limits: object = {},
): Promise<string> {
  return (await node.ask('POST', '/v1/tokens', { role, ...limits })).value.token
}

/** The volume `db` has a recent copy on one standby. Its second standby is receiving the first one. */
function putCopies({ store }: Node): void {
  const id = '1'.repeat(16)
  const standbys = [idOf(3), idOf(4)]
  const policy = { copies: 3, intervalMs: 3_600_000 }
  const set = { id, tree: id, volumes: ['db'], owner: idOf(2), epoch: 1, standbys, policy }
  store.put(keyspace.volumeSets.put({ v: 1, ...set, images: [], sinceMs: 0 }, id))
  const copies = [{ set: id, snapshot: `1-1-${Math.floor(clock.wallMs()) - 4000}` }]
  const report = { machine: idOf(3), copies, steps: [], aside: [] }
  store.put(keyspace.volumeStores.put({ v: 1, ...report }, idOf(3)))
}
