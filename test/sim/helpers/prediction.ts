/**
 * Prediction against outcome: generates a cluster, asks `what-if`, cuts the power, and compares the answer with what the
 * engines then run. The failovers of a cluster are seconds apart, because within one second their order is a race.
 */
import { serviceOf } from '../../../src/base/units/services.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import { isCommitted } from '../../../src/core/volumes/next-step.ts'
import type { WhatIfResponse } from '../../../src/node/api/machines/response-schemas.ts'
import { SeededRandom } from '../../support/random.ts'
import { SimulatedCluster } from '../cluster.ts'
import { clusterInvariants } from '../invariants/all.ts'
import type { SimulatedMachine } from '../machine.ts'
import { shapeWithOneVoter } from '../shape.ts'
import { request, unitFile } from './unit-helpers.ts'
import { ownerOf, until } from './volume-helpers.ts'

type Loss = WhatIfResponse['losses'][number]

const address = '10.0.0.50'
const failoverTimes = [3, 5, 7]
/** For an election, the volume controller's timer, the operation and the start of a container. */
const lateMsMax = 2500
/** Copies that have stalled for this long are too old for the smallest allowed loss. */
const stallMs = 3000

interface Comparison {
  readonly disagreements: readonly string[]
  /** The kinds of outcome that were predicted. */
  readonly kinds: readonly string[]
}

interface Service {
  readonly name: string
  readonly file: string
  readonly replicas: number | 'global'
}

class Workloads {
  /** By volume: the service that writes it. */
  readonly writers = new Map<string, string>()
  readonly stallsCopies: boolean
  readonly #random: SeededRandom
  #failovers = 0

  constructor(random: SeededRandom) {
    this.#random = random
    this.stallsCopies = random.chance(0.2)
  }

  /** The longest time for which the cluster may wait on purpose. */
  get waitMs(): number {
    return 1000 + 1000 * (failoverTimes[this.#failovers - 1] ?? 2)
  }

  servicesOf(project: string): Service[] {
    const random = this.#random
    const others = [...this.writers.keys()]
    const group = this.#maybe(0.3, `Group=${project}`)
    const database = `DependsOn=${project}-db@.service:started`
    const services = [this.#database(project, group)]
    const add = (name: string, replicas: Service['replicas'], rules: string[], flags = '') =>
      services.push({ name, replicas, file: unitFile(rules.join('\n'), { flags }) })
    if (group !== '') add('app', 1, [group, this.#memory(), this.#maybe(0.5, database)])
    add('web', random.integer(1, 3), [
      ...this.#constraints(),
      this.#maybe(0.3, 'MaxPerMachine=1'),
      this.#maybe(0.3, fencing),
      this.#maybe(0.3, `Priority=${random.pick([20, 80])}`),
      this.#maybe(0.3, `${database}\nOrderScope=cluster`),
    ])
    if (others.length > 0 && random.chance(0.5)) {
      const flags = `-v ${random.pick(others)}:/data:${random.pick(['ro', 'rw'])}`
      add('guest', 1, [this.#maybe(0.3, fencing)], flags)
    }
    if (random.chance(0.15)) add('agent', 'global', ['Global=true', this.#label()])
    return services
  }

  #database(project: string, group: string): Service {
    const volume = `${project}_data`
    this.writers.set(volume, `${project}-db@.service`)
    // The first machine, which may be the only voter, has `ssd`.
    const prefer = this.#maybe(0.6, 'Prefer=disk=hdd')
    const rules = [group, prefer, ...this.#constraints(), ...this.#policy()].join('\n')
    const file = unitFile(rules, { flags: `-v ${volume}:/data`, command: 'append 0.2' })
    return { name: 'db', replicas: 1, file }
  }

  #policy(): string[] {
    const random = this.#random
    if (random.chance(0.15)) return []
    const copies = `VolumeCopies=${random.pick([2, 2, 3])}`
    if (random.chance(0.15)) return [copies]
    const after = `VolumeFailoverAfter=${failoverTimes[this.#failovers]}s`
    this.#failovers += 1
    if (this.stallsCopies && random.chance(0.6))
      return [copies, after, 'VolumeCopyInterval=1s', 'VolumeFailoverMaxLoss=6s']
    return [copies, after, `VolumeCopyInterval=${random.pick([2, 3, 20])}s`]
  }

  #constraints = (): string[] => [this.#memory(), this.#label()]
  #memory = (): string => this.#maybe(0.7, `Memory=${this.#random.pick([400, 900, 1400])}m`)
  #label = (): string => this.#maybe(0.15, `MachineMetadata=disk=${this.#random.pick(disks)}`)
  #maybe = (chance: number, line: string): string => (this.#random.chance(chance) ? line : '')
}

const disks = ['ssd', 'hdd']
const fencing = 'Fencing=stop\nFencingTimeout=2s'

export async function comparePrediction(seed: number): Promise<Comparison> {
  const random = new SeededRandom(seed)
  const workloads = new Workloads(random)
  const cluster = await startCluster(seed, random, workloads)
  const victims = chooseVictims(cluster, random)
  const survivors = cluster.machines.filter((each) => !victims.includes(each))
  if (workloads.stallsCopies) {
    for (const { engine } of survivors) engine.volumes.capacityBytes = 0
    await cluster.runFor(stallMs)
  }
  const loss = await askBetweenRounds(cluster, victims)
  const before = containersOf(cluster.machines)
  const written = new Map(workloads.writers.keys().map((name) => [name, linesOf(cluster, name)]))
  const heldAddress = victims.some(({ floating }) => floating.addresses.has(address))
  const cutMs = cluster.machines[0]!.wallMs
  for (const victim of victims) victim.losePower()
  for (const { engine } of survivors) engine.volumes.capacityBytes = 2 ** 40
  await cluster.runFor(workloads.waitMs + lateMsMax)

  const after = containersOf(survivors)
  const holder = survivors.find(({ floating }) => floating.addresses.has(address))
  const disagreements = [
    ...differ('the quorum', loss.keepsQuorum, cluster.leader !== undefined),
    ...differ('the address', loss.addresses, heldAddress ? [{ address, to: holder?.name }] : []),
    ...compareServices(loss, before, after, cutMs),
    ...[...workloads.writers].flatMap(([volume, writer]) => {
      if (!before.some(({ service }) => service === writer)) return []
      const predicted = loss.services.find(({ service }) => service === writer)
      return compareWrites(cluster, volume, written.get(volume) ?? [], predicted)
    }),
  ]
  if (process.env['VERBOSE'] === '1') console.error(JSON.stringify(loss), before, after)
  return { disagreements, kinds: loss.services.map(kindOf) }
}

const kindOf = ({ outcome, reason = '' }: Loss['services'][number]): string =>
  `${outcome} ${/global|quorum|fencing|limit|priority|only on|cannot move|no complete|has a copy|fits/.exec(reason)?.[0] ?? ''}`.trim()

/** Most clusters have one voter, which halves their cost. */
async function startCluster(seed: number, random: SeededRandom, workloads: Workloads) {
  const machines = random.pick([3, 3, 4])
  const cluster = new SimulatedCluster({
    seed,
    invariants: clusterInvariants,
    shape: random.chance(0.3) ? { machines, voters: 3 } : shapeWithOneVoter(machines),
    ...(process.env['VERBOSE'] === '1' && { onLine: (line: string) => console.error(line) }),
  })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  for (const project of ['shop', 'wiki', 'mail'].slice(0, random.pick([2, 2, 3]))) {
    const services = workloads.servicesOf(project).map((each) => ({ ...each, ports: [] }))
    const start = services.map(({ name }) => name)
    await request(cluster, 'PUT', `/v1/projects/${project}`, { services, start, basedOn: 0 })
  }
  if (cluster.shape.workers === undefined) await request(cluster, 'PUT', `/v1/addresses/${address}`)
  await cluster.runFor(random.integer(3000, 4000))
  // A move into the pool that is repeated restarts its units, with or without a loss.
  const isPooled = (): boolean => cluster.records.volumeOperations.values.every(isCommitted)
  if (!isPooled()) {
    await until(cluster, 'the volumes are in the pool', isPooled)
    await cluster.runFor(3000)
  }
  return cluster
}

/** Owners of volumes are the more likely victims. */
function chooseVictims(cluster: SimulatedCluster, random: SeededRandom): SimulatedMachine[] {
  const owners = cluster.records.volumes.values.flatMap(({ name }) => ownerOf(cluster, name) ?? [])
  const onlyVoter = cluster.shape.workers === undefined ? undefined : cluster.machines[0]
  const all = [...cluster.machines, ...owners, ...owners, ...owners].filter(
    (each) => each !== onlyVoter,
  )
  return [...new Set(random.shuffle(all))].slice(0, random.chance(0.2) ? 2 : 1)
}

/** A round that ends between the answer and the loss would make another copy the newest. */
async function askBetweenRounds(cluster: SimulatedCluster, victims: readonly SimulatedMachine[]) {
  const query = victims.map(({ name }) => `machine=${name}`).join('&')
  let stepMs = cluster.time.nowMs
  for (const { engine } of cluster.machines)
    engine.volumeTools.onStep = () => {
      stepMs = cluster.time.nowMs
    }
  await until(cluster, 'no round is under way', () => cluster.time.nowMs > stepMs + 150)
  return (await request<WhatIfResponse>(cluster, 'GET', `/v1/what-if?${query}`)).losses[0]!
}

const containersOf = (machines: readonly SimulatedMachine[]) =>
  machines.flatMap(({ engine, name: machine }) =>
    engine.running.map(({ id, labels, startedAtMs = 0 }) => {
      const unit = readLabels(labels)?.unit ?? ''
      return { id, machine, unit, service: serviceOf(unit), startedAtMs }
    }),
  )

type Containers = ReturnType<typeof containersOf>

const linesOf = (cluster: SimulatedCluster, volume: string): string[] => [
  ...(ownerOf(cluster, volume)?.engine.volumes.read(volume) ?? []),
]

function differ(subject: string, predicted: unknown, seen: unknown): string[] {
  const [first, second] = [predicted, seen].map((each) => JSON.stringify(each))
  return first === second ? [] : [`${subject}: predicted ${first}, but saw ${second}`]
}

function compareServices(loss: Loss, before: Containers, after: Containers, cutMs: number) {
  const names = new Set([...before, ...loss.services].map(({ service }) => service))
  return [...names].flatMap((name) => {
    const old = before.filter(({ service }) => service === name)
    const kept = after.filter(({ id }) => old.some((each) => each.id === id))
    const started = after.filter(
      (each) => !kept.includes(each) && old.some(({ unit }) => unit === each.unit),
    )
    const predicted = loss.services.find(({ service }) => service === name)
    const { outcome = 'serves', stopped = 0, replaced = 0, to = [], afterMs = 0 } = predicted ?? {}
    const seen = {
      serves: kept.length > 0,
      isDown: kept.length + started.length === 0,
      stopped: old.length - kept.length,
      replaced: started.length,
      to: [...new Set(started.map(({ machine }) => machine))].toSorted(),
    }
    const lastMs = Math.max(0, ...started.map(({ startedAtMs }) => startedAtMs - cutMs))
    const isOnTime = lastMs > afterMs - 1000 && lastMs < afterMs + lateMsMax
    const serves = outcome === 'serves'
    return [
      ...differ(name, { serves, isDown: outcome === 'down', stopped, replaced, to }, seen),
      ...(isOnTime ? [] : differ(`the start of ${name}`, afterMs, lastMs)),
    ]
  })
}

/** The prediction must cover the lost lines, and be close to what the failover itself reports. */
function compareWrites(
  cluster: SimulatedCluster,
  volume: string,
  written: readonly string[],
  predicted: Loss['services'][number] | undefined,
): string[] {
  const kept = new Set(linesOf(cluster, volume))
  const times = written.flatMap((line) => (kept.has(line) ? [] : Number(line.split(' ')[1])))
  const lostMs = (times.at(-1) ?? 0) - (times[0] ?? 0)
  const reportedMs = cluster.records.volumeOperations.values.find(
    ({ volumes, loss }) => loss !== undefined && volumes.includes(volume),
  )?.loss?.lossMs
  const { lossMs } = predicted ?? {}
  const agrees =
    lossMs === undefined || reportedMs === undefined
      ? lossMs === reportedMs && times.length === 0
      : lostMs <= lossMs && Math.abs(reportedMs - lossMs) < 1500
  return agrees ? [] : differ(`the loss of ${volume}`, lossMs, { lostMs, reportedMs })
}
