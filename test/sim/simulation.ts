/**
 * Runs the simulation that one seed determines: starts a cluster, injects faults, ends them, and checks that the
 * cluster recovers.
 */
import { describeError } from '../../src/base/errors.ts'
import { membersBeingAdded, findProblems } from './problems.ts'
import { BlankMachine } from './actors/blank-machine.ts'
import { Deployments } from './actors/deployments.ts'
import { Clients } from './actors/clients.ts'
import type { EffectKind } from './effects.ts'
import { Faults } from './faults.ts'
import type { FaultKind } from './faults/kinds.ts'
import { LeaseHolders } from './actors/lease-holders.ts'
import { clusterInvariants } from './invariants/all.ts'
import { membersBehind } from './invariants/convergence.ts'
import { Violation } from './invariants/invariant.ts'
import { linearizable } from './invariants/linearizable.ts'
import { checkOpenFiles } from './invariants/open-files.ts'
import { checkRestart } from './invariants/restart-changes-nothing.ts'
import { stolenWorker } from './invariants/stolen-worker.ts'
import { watches } from './invariants/watches.ts'
import { leases } from './invariants/leases.ts'
import { StolenWorker } from './actors/stolen-worker.ts'
import { Watchers } from './actors/watchers.ts'
import { Workload } from './actors/workload.ts'
import { Stopped, SimulatedCluster } from './cluster.ts'

/** The duration of the faults. */
const faultPhaseMs = { min: 57_000, max: 65_000 }
/**
 * The cluster must recover within this time after the faults. The longest backoff of a joining machine is 15
 * s, and units restart after a few seconds.
 */
const recoveryMsMax = 60_000
/** After it has recovered, the cluster must stay healthy for this long. */
const stableMs = 3_000
/** The last committed changes must reach every member within this time. */
const catchUpMs = 2_000
/** The number of writes that clients must complete after the faults. */
const writesAfterFaults = 10

export interface SeedResult {
  readonly seed: number
  /** The violated invariant or the error; undefined when the seed passed. */
  readonly failure: string | undefined
  /** True when the run was stopped at `untilMs`. A stopped run has neither passed nor failed. */
  readonly isStopped: boolean
  /** How often each kind of fault was injected, and how often each effect (such as a lost write) was seen. */
  readonly faults: Readonly<Record<FaultKind, number>>
  readonly effects: Readonly<Record<EffectKind, number>>
  /** A hash of the history. Every run of the seed has the same hash. */
  readonly hash: string
  /** The end of the timeline and the state of every machine; empty when the seed passed. */
  readonly timeline: readonly string[]
  readonly simulatedMs: number
  readonly machines: number
  readonly eventCount: number
  readonly revisions: number
  readonly operations: Clients['counts']
  /** The time from the end of the faults until the cluster had recovered. */
  readonly recoveryMs: number
}

export interface SeedOptions {
  readonly onLine?: (line: string) => void
  /** Stops the seed at this simulated time. */
  readonly untilMs?: number
  /** Called before the cluster starts. */
  readonly onCluster?: (cluster: SimulatedCluster) => void
}

const timelineLines = 250

/** The simulated clients, users and faults of a cluster. */
interface Actors {
  readonly clients: Clients
  readonly holders: LeaseHolders
  readonly workload: Workload
  readonly faults: Faults
  readonly stolenWorker: StolenWorker | undefined
  readonly deployments: Deployments | undefined
  readonly blankMachine: BlankMachine | undefined
}

interface Verdict {
  readonly failure: string | undefined
  readonly recoveryMs: number
}

export async function runSeed(seed: number, options: SeedOptions = {}): Promise<SeedResult> {
  const { cluster, actors } = createSimulation(seed, options)
  const { clients, holders, faults } = actors
  const { failure, recoveryMs } = await runToVerdict(cluster, actors, options.onLine !== undefined)
  for (const [name, count] of Object.entries(clients.counts)) {
    cluster.timeline.addToHash(`${name} ${count}`)
  }
  cluster.timeline.addToHash(cluster.records.digest)
  const isStopped = failure === stopped
  const timeline = failure === undefined ? [] : cluster.timeline.tail(timelineLines)
  return {
    seed,
    failure: isStopped ? undefined : failure,
    isStopped,
    faults: faults.counts,
    effects: cluster.effects.total(cluster, holders.counts),
    hash: cluster.timeline.hashHex(),
    timeline: failure === undefined ? [] : [...timeline, ...describeMachines(cluster)],
    simulatedMs: cluster.time.nowMs,
    machines: cluster.machines.length,
    eventCount: cluster.eventCount,
    revisions: cluster.records.newestRevision,
    operations: clients.counts,
    recoveryMs,
  }
}

function createSimulation(
  seed: number,
  options: SeedOptions,
): { cluster: SimulatedCluster; actors: Actors } {
  let clients: Clients | undefined
  let holders: LeaseHolders | undefined
  let stolen: StolenWorker | undefined
  const cluster = new SimulatedCluster({
    ...options,
    seed,
    // Only some seeds have a blank machine or deployments, so that the average seed stays fast.
    hasBlankMachine: seed % 4 === 2,
    invariants: [
      ...clusterInvariants,
      (simulated) => {
        clients = new Clients(simulated)
        return linearizable(simulated, clients)
      },
      (simulated) => {
        holders = new LeaseHolders(simulated)
        return leases(simulated, holders)
      },
      (simulated) => watches(simulated, new Watchers(simulated)),
      (simulated) => {
        stolen = StolenWorker.choose(simulated)
        return stolenWorker(stolen)
      },
    ],
  })
  if (clients === undefined || holders === undefined)
    throw new Error('an invariant was not created')
  // With every third seed, agents get stale container lists, which may not show an agent's latest starts and stops.
  if (seed % 3 === 0) for (const { engine } of cluster.machines) engine.listDelayMsMax = 700
  options.onCluster?.(cluster)
  const faults = new Faults(cluster)
  const workload = new Workload(cluster)
  const deployments = seed % 4 === 1 ? new Deployments(cluster) : undefined
  const blankMachine = cluster.blankMachine && new BlankMachine(cluster, cluster.blankMachine)
  return {
    cluster,
    actors: { clients, holders, workload, faults, deployments, blankMachine, stolenWorker: stolen },
  }
}

const stopped = 'stopped'

async function runToVerdict(
  cluster: SimulatedCluster,
  actors: Actors,
  isVerbose: boolean,
): Promise<Verdict> {
  // On a real machine, an unhandled rejection ends the process.
  const onUnhandled = (reason: unknown): void => cluster.failWith(reason)
  process.on('unhandledRejection', onUnhandled)
  // Each simulation creates thousands of expected errors. Capturing their stack traces would be slow.
  const { stackTraceLimit } = Error
  if (!isVerbose) Error.stackTraceLimit = 0
  try {
    return { failure: undefined, recoveryMs: await runHistory(cluster, actors) }
  } catch (error) {
    if (error instanceof Stopped) return { failure: stopped, recoveryMs: 0 }
    const failure = error instanceof Violation ? error.message : describeFailure(error)
    cluster.timeline.addLine('VERDICT', failure)
    return { failure, recoveryMs: 0 }
  } finally {
    Error.stackTraceLimit = stackTraceLimit
    process.off('unhandledRejection', onUnhandled)
  }
}

/** Describes the state of every machine, for the report of a failed seed. */
function describeMachines(cluster: SimulatedCluster): string[] {
  return [
    `at ${cluster.time.nowMs.toFixed(3)} ms, revision ${cluster.records.newestRevision}, ${cluster.voterTarget} voters configured:`,
    ...cluster.machines.flatMap(({ name, process, hasPower, isPaused, engine }) => {
      let state = process ? 'running' : 'no process'
      if (isPaused) state = 'paused'
      if (!hasPower) state = 'off'
      const running = engine.running.map((container) => container.name).join(' ')
      const member = process?.core?.memberStore?.member.raft.describe().split('\n') ?? []
      return [`${name}: ${state}; containers: ${running}`, ...member.map((line) => `  ${line}`)]
    }),
  ]
}

async function runHistory(cluster: SimulatedCluster, actors: Actors): Promise<number> {
  const { clients, holders, workload, faults } = actors
  if (!(await cluster.start())) throw new Violation('start', 'the cluster did not start')
  cluster.timeline.addLine(
    'cluster',
    `${cluster.machines.length} machines, ${cluster.voterTarget} voters`,
  )
  clients.start()
  holders.start()
  workload.start()
  faults.start()
  actors.stolenWorker?.start()
  actors.deployments?.start()
  actors.blankMachine?.start()
  await cluster.runFor(cluster.random.integer(faultPhaseMs.min, faultPhaseMs.max))
  faults.healAll()
  actors.stolenWorker?.stop()
  actors.deployments?.finish()
  holders.isStopped = true
  const faultsEndedMs = cluster.time.nowMs
  await waitForRecovery(cluster, actors)
  const recoveryMs = cluster.time.nowMs - faultsEndedMs
  clients.isStopped = true
  await checkOpenFiles(cluster, () => cluster.runFor(stableMs))
  await cluster.runUntil(() => membersBeingAdded(cluster).length === 0, catchUpMs)
  const laterProblems = findProblems(cluster)
  if (laterProblems.length > 0)
    throw new Violation(
      'liveness',
      `the cluster had recovered, and then had problems again: ${laterProblems.join('; ')}`,
    )
  // The clients wrote until a moment ago, so some members might not have the newest changes yet.
  if (!(await cluster.runUntil(() => membersBehind(cluster).length === 0, catchUpMs))) {
    throw new Violation('convergence', membersBehind(cluster).join('; '))
  }
  for (const invariant of cluster.invariants) invariant.atEnd?.()
  // Only some seeds pay for this. A restart would correct the reports that a stolen worker has forged.
  if (cluster.seed % 4 === 3 && actors.stolenWorker === undefined) await checkRestart(cluster)
  return recoveryMs
}

async function waitForRecovery(cluster: SimulatedCluster, actors: Actors): Promise<void> {
  const { clients, holders, workload } = actors
  let areUnitsStarted = false
  void workload.startAll().then(() => {
    areUnitsStarted = true
  })
  const writesNeeded = clients.counts.written + writesAfterFaults
  const deadlineMs = cluster.time.nowMs + recoveryMsMax
  let missing = ['some units are not started']
  while (cluster.time.nowMs < deadlineMs) {
    await cluster.runFor(250)
    missing = areUnitsStarted ? findProblems(cluster) : ['some units are not started']
    if (clients.counts.written < writesNeeded) missing.push('too few writes succeeded')
    if (!holders.areReleased) missing.push('some abandoned leases have not ended')
    if (actors.deployments?.isDone === false) missing.push('the last deployment was not accepted')
    if (missing.length === 0) return
  }
  const text = `${recoveryMsMax / 1000} s after the end of all faults: ${missing.join('; ')}`
  throw new Violation('liveness', text)
}

const describeFailure = (error: unknown): string =>
  `an unexpected error: ${error instanceof Error ? (error.stack ?? error.message) : describeError(error)}`
