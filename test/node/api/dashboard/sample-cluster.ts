/**
 * A node whose store has a cluster of any size, with something to show on every page. No leader or agent runs, so
 * the test writes their records, and invents the answers of other machines.
 */
import { machineId, type MachineId, memberId } from '../../../../src/base/ids.ts'
import { withStep } from '../../../../src/core/netboot/boots/boot.ts'
import { parseMac } from '../../../../src/core/netboot/hardware.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { eventRecord, type UnitStateRecord } from '../../../../src/core/records/schemas.ts'
import type { ApiContext } from '../../../../src/node/api/context.ts'
import type { BootsOfNode } from '../../../../src/node/boot/boots-call.ts'
import { loadRenderer } from '../../../../src/platform/dashboard.ts'
import { fixedLogs, linesOf } from '../../../support/fixed-logs.ts'
import { clock, ids, machine, makeNode, type Node, placement, state } from '../fixture.ts'

const gibibyte = 2 ** 30
const minuteMs = 60_000
export const pendingId = machineId('e'.repeat(32))

/** The machine `nNUMBER`. */
export const idOf = (number: number): MachineId =>
  number === 1 ? ids.n1 : machineId(number.toString(16).padStart(8, '0').repeat(4))

export const fileOf = (description: string, run: string, more = ''): string =>
  `[Unit]\nDescription=${description}\n\n[Service]\nRestart=always\nExecStart=/usr/bin/docker run ${run}\n${more}`

export interface SampleOptions {
  readonly machines: number
  readonly perRack: number
  /** The node stops following the cluster when this aborts. */
  readonly stopSignal: AbortSignal
  readonly context?: Partial<ApiContext>
}

/** The last machine is lost, and the one before it has a full disk. */
export async function sampleMachines(options: SampleOptions): Promise<Node> {
  const { machines, perRack, stopSignal } = options
  const node = await makeNode({
    dashboard: { loadRenderer, stopSignal },
    ...inventedAnswers(machines),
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
        ...{
          address: `10.77.${number >> 8}.${number & 255}`,
          cpus: 16,
          memoryBytes: 64 * gibibyte,
        },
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
  node.store.put(state(node, unit, idOf(number), { sinceMs, ...changes }))
}

/** Twelve machines in three racks, with templates, a project, a failing unit, a volume, keys and a new machine. */
export async function sampleCluster(
  stopSignal: AbortSignal,
  context: Partial<ApiContext> = {},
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
    keyspace.volumes.put({ v: 1, ...volume, sinceMs: clock.wallMs() - 9e8 }, 'db', idOf(2)),
  )
  await submit('mail.service', {
    file: fileOf('Mail', 'exim:4 --password hunter2'),
    desired: 'launched',
  })
  const failure = 'exit code 1: "password hunter2 is wrong"'
  runOn(node, 'mail.service', 5, {
    image: 'exim:4',
    active: 'failed',
    sub: 'failed',
    restarts: 5,
    message: failure,
  })
  for (const basedOn of [0, 1]) {
    const services = [
      { name: 'api', file: fileOf('Shop', `shop:${basedOn + 1}`), replicas: 2, ports: [] },
    ]
    await node.ask('PUT', '/v1/projects/shop', { services, basedOn, start: ['api'] })
  }
  for (const at of [1, 2]) runOn(node, `shop-api@${at}.service`, 5 + at, { image: 'shop:2' })
  await node.ask('PUT', '/v1/kv?key=/config/shop/currency', { value: 'EUR' })
  await node.ask('PUT', '/v1/kv?key=/locks/report', { value: 'n4' })
  addProblems(node, failure)
  return node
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
        ...{
          v: 1,
          machineId: pendingId,
          state: 'pending',
          keyHash: '7c3e'.repeat(16),
          publicKey: '',
        },
        ...{
          name: 'n13',
          macs: ['52:54:00:00:00:0d'],
          uuid: '',
          address: '10.77.0.13',
          by: 'nonce',
        },
        ...{
          tokenId: '',
          roleCeiling: 'worker',
          sticky: false,
          requestedMs: atMs - minuteMs,
          decidedMs: 0,
        },
      },
      pendingId,
    ),
  )
}

/** A number from 0 to 1 that looks random. */
const noise = (at: number): number => (Math.sin(at * 12.9898) * 43_758.5453 + 1e5) % 1

function inventedAnswers(machines: number): Partial<ApiContext> {
  const wave = (size: number): number[] =>
    Array.from(
      { length: 90 },
      (_, at) => size * (1 + Math.sin(at / 14 + size) / 3 + noise(at + size) / 8),
    )
  const member = {
    votes: true,
    answers: true,
    silentMs: 0,
    behindMs: 0,
    isAtLeast: false,
    behindEntries: 0,
  }
  const mac = parseMac('52:54:00:00:00:0e')!
  const boot = withStep(undefined, mac, { kind: 'discover', client: 'pxe' }, clock.wallMs())
  return {
    metricsHistory: {
      read: async () => ({
        ...{ startMs: clock.wallMs() - 15 * minuteMs, stepMs: 10_000 },
        series: {
          ...{ cpuCores: wave(5), memoryBytes: wave(9 * gibibyte) },
          ...{ networkReceiveBytesPerSecond: wave(4e6), networkTransmitBytesPerSecond: wave(1e6) },
          ...{ diskReadBytesPerSecond: wave(2e4), diskWriteBytesPerSecond: wave(3e5) },
        },
      }),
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
      ...{ leader: 1, term: 1, isJoint: false, pendingChange: '' },
      members: [1, 2, 3].map((id) => ({ ...member, memberId: id })),
    }),
    readBoots: async () => ({ wallMs: clock.wallMs(), boots: [boot] }) as BootsOfNode,
    logs: fixedLogs({
      past: () =>
        linesOf(['listening on port 80', 'GET /cart 200 <b>12 ms</b>'], 1000 * clock.wallMs()),
    }),
  }
}

export async function tokenOf(node: Node, role: string, limits: object = {}): Promise<string> {
  return (await node.ask('POST', '/v1/tokens', { role, ...limits })).value.token
}
