/**
 * Twelve units run on three hosts, and each round cuts the power of one host and then restores it. After the warm-up
 * round, two hosts have six units each, and the host that was off has none. Each further round kills six containers,
 * and all six restart on the empty host.
 *
 * Measures the time until the last of the six containers runs again. If the failed host was the leader, it also
 * measures the time until a write is committed again. The cuts alternate between a follower and the leader.
 */
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { deadlines } from '../../src/core/liveness/deadlines.ts'
import { sleep } from '../../src/ports/clock.ts'
import { cutPowerAndWait, canMove } from '../../rack/demo/failover.ts'
import {
  addExpectedUnits,
  hostNames,
  jangada,
  makeLeader,
  readyMachines,
  waitForUnits,
  type ExpectedUnits,
  waitForStatus,
  votersOf,
} from '../../rack/demo/expected-state.ts'
import { requestNode, containersOn, isRunning } from '../../rack/demo/view.ts'
import { inspectContainerStart } from '../../rack/host/engine.ts'
import type { Rack } from '../../rack/rack.ts'
import { until } from '../../rack/until.ts'
import { timeDockerOnlyStart } from './docker-only.ts'
import { type Figure, median, medianAndWorst, singleFigure } from './figures.ts'
import { swarmCuts } from './failover-swarm.ts'
import { nomadCuts } from './nomad.ts'
import { withRack } from './rack.ts'

const unitCount = 12
const unitsPerFailover = 6
/** The interval between writes. */
const writeEveryMs = 20
const writesMax = 500
const commitTimeoutMs = 30_000
/** The pause before each cut, so that the cluster has settled after the previous cut. */
const settleMs = 2000
/**
 * The goal: this build's failover overhead is at most 0.65 times that of the baseline. The baseline is the build at
 * bfd8ece, which declared a machine lost after 1.75 s.
 */
const baselineRatioGoal = 0.65
const failoverGoalSeconds = { median: 3, worst: 5 }
const writeRecoveryGoalMs = { median: 350, worst: 600 }
const noGoal = { median: Infinity, worst: Infinity }

/** `WriteProber` creates one unit from this template for each write. These units are never started. */
const writeTemplate = `[Service]
ExecStart=/usr/bin/docker run busybox:jangada true
`

export interface FailoverOptions {
  readonly cuts: number
  /** The numbers of power cuts with the peers, afterwards on the same hosts. 0 skips a peer. */
  readonly nomadCuts: number
  readonly swarmCuts: number
  /** Before the first cut, Docker's container start time without Jangada is measured this many times. */
  readonly dockerOnlyRounds: number
}

export function benchFailover(
  { cuts, dockerOnlyRounds, ...peerCuts }: FailoverOptions,
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  return withRack({ hosts: 3 }, async (rack) => {
    const dockerOnlySeconds: number[] = []
    for (let round = 0; round < dockerOnlyRounds; round += 1) {
      dockerOnlySeconds.push(
        (await timeDockerOnlyStart(rack, hostNames(rack)[0] ?? '', unitsPerFailover)) / 1000,
      )
    }
    progress(
      `Docker only: ${unitsPerFailover} containers start in ${median(dockerOnlySeconds).toFixed(2)} s`,
    )
    const deployment = await prepare(rack)
    const failoverSeconds: number[] = []
    const writeRecoveryMs: number[] = []
    // The first cut is not counted. It only changes the containers per host from 4, 4 and 4 to 6, 6 and 0.
    for (let cut = 0; cut <= cuts; cut += 1) {
      const outcome = await cutOnce(deployment, cut)
      const writeText =
        outcome.writeMs === undefined ? '' : `, a write in ${outcome.writeMs.toFixed(0)} ms`
      const failoverText = `${outcome.movedCount} containers in ${(outcome.lastStartedMs / 1000).toFixed(2)} s`
      progress(
        `cut ${cut} of ${cuts}: ${outcome.victim} (${outcome.role}): ${failoverText}${writeText}`,
      )
      if (cut === 0) continue
      failoverSeconds.push(outcome.lastStartedMs / 1000)
      if (outcome.writeMs !== undefined) writeRecoveryMs.push(outcome.writeMs)
    }
    return [
      ...(await measurePeers(deployment, peerCuts, median(failoverSeconds), progress)),
      ...medianAndWorst('six containers started by Docker only', 's', dockerOnlySeconds, noGoal),
      ...medianAndWorst(
        'power cut → last of six containers elsewhere',
        's',
        failoverSeconds,
        failoverGoalSeconds,
      ),
      ...medianAndWorst(
        'leader lost → next committed write',
        'ms',
        writeRecoveryMs,
        writeRecoveryGoalMs,
      ),
    ]
  })
}

async function prepareBuild(name: string, rack: Rack) {
  const firstCreatedSeconds: number[] = []
  const lastStartedSeconds: number[] = []
  const writeRecoveryMs: number[] = []
  const deployment = await prepare(rack)
  return { name, deployment, firstCreatedSeconds, lastStartedSeconds, writeRecoveryMs }
}

type Build = Awaited<ReturnType<typeof prepareBuild>>

/** `builds` holds this build, and then the baseline. */
function comparedFigures(builds: readonly Build[], dockerOnlySeconds: readonly number[]): Figure[] {
  const [overheadSeconds = NaN, baselineOverheadSeconds = NaN] = builds.map(
    ({ lastStartedSeconds }) => median(lastStartedSeconds) - median(dockerOnlySeconds),
  )
  const [createdMedian = NaN, baselineCreatedMedian = NaN] = builds.map(({ firstCreatedSeconds }) =>
    median(firstCreatedSeconds),
  )
  return [
    ...medianAndWorst('six containers started by Docker only', 's', dockerOnlySeconds, noGoal),
    ...builds.flatMap(({ name, firstCreatedSeconds, lastStartedSeconds, writeRecoveryMs }) => [
      ...medianAndWorst(
        `leader lost → next committed write, ${name}`,
        'ms',
        writeRecoveryMs,
        noGoal,
      ),
      ...medianAndWorst(
        `power cut → first container created, ${name}`,
        's',
        firstCreatedSeconds,
        noGoal,
      ),
      ...medianAndWorst(
        `power cut → last of six elsewhere, ${name}`,
        's',
        lastStartedSeconds,
        noGoal,
      ),
    ]),
    againstBaseline(
      'first container created: ratio to the baseline',
      createdMedian / baselineCreatedMedian,
    ),
    againstBaseline(
      'failover time minus Docker-only start time: ratio to the baseline',
      overheadSeconds / baselineOverheadSeconds,
    ),
  ]
}

/**
 * Compares two builds, each on its own test cluster (rack), in alternating rounds. The time that Docker needs to start
 * six containers without Jangada is subtracted from both medians, so that the ratio compares only Jangada's overhead.
 */
export function benchFailoverAgainst(
  { cuts, baseline }: { readonly cuts: number; readonly baseline: string },
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  return withRack({ hosts: 3 }, (rack) =>
    withRack({ hosts: 3, binary: baseline }, async (baselineRack) => {
      const builds = [
        await prepareBuild('this build', rack),
        await prepareBuild('baseline', baselineRack),
      ]
      const dockerOnlySeconds: number[] = []
      for (let cut = 0; cut <= cuts; cut += 1) {
        // Alternate which build goes first, for leader cuts and follower cuts alike.
        const inTurn = cut % 4 < 2 ? builds : builds.toReversed()
        for (const { name, deployment, ...samples } of inTurn) {
          const { victim, role, firstCreatedMs, lastStartedMs, writeMs } = await cutOnce(
            deployment,
            cut,
          )
          const first = firstCreatedMs / 1000
          const last = lastStartedMs / 1000
          progress(
            `cut ${cut} of ${cuts}, ${name}: ${victim} (${role}), the first container created after ` +
              `${first.toFixed(2)} s, the last started after ${last.toFixed(2)} s`,
          )
          // The first cut is not counted. It only changes the containers per host to 6, 6 and 0.
          if (cut === 0) continue
          samples.firstCreatedSeconds.push(first)
          samples.lastStartedSeconds.push(last)
          if (writeMs !== undefined) samples.writeRecoveryMs.push(writeMs)
        }
        dockerOnlySeconds.push(
          (await timeDockerOnlyStart(rack, hostNames(rack)[0] ?? '', unitsPerFailover)) / 1000,
        )
      }
      return comparedFigures(builds, dockerOnlySeconds)
    }),
  )
}

const againstBaseline = (name: string, value: number): Figure => ({
  name,
  unit: 'x',
  value,
  goal: baselineRatioGoal,
  samples: [value],
})

const peers = [
  { name: 'Nomad', option: 'nomadCuts', measure: nomadCuts, ratioGoal: 0.15 },
  { name: 'Swarm', option: 'swarmCuts', measure: swarmCuts, ratioGoal: Infinity },
] as const

/** Stops Jangada, and measures the peers on the same hosts. */
async function measurePeers(
  { rack, units }: ExpectedUnits,
  cuts: Pick<FailoverOptions, 'nomadCuts' | 'swarmCuts'>,
  jangadaSeconds: number,
  progress: (line: string) => void,
): Promise<Figure[]> {
  const hosts = hostNames(rack)
  const [first = ''] = hosts
  await jangada(rack, first, 'destroy', ...units.keys())
  await until(rack.clock, { what: 'all units of Jangada are gone', timeoutMs: 60_000 }, async () =>
    (await containersOn(rack, hosts)).length === 0 ? true : undefined,
  )
  for (const host of hosts) await rack.stopService(host, 'jangada')
  const figures: Figure[] = []
  for (const { name, option, measure, ratioGoal } of peers) {
    const outcomes = cuts[option] === 0 ? [] : await measure(rack, cuts[option], progress)
    for (const [role, ofRole] of Map.groupBy(outcomes, (each) => each.role)) {
      const samples = ofRole.map(({ lastStartedMs }) => lastStartedMs / 1000)
      const ratio = jangadaSeconds / median(samples)
      figures.push(
        ...medianAndWorst(`${name}, ${role} cut → last of six elsewhere`, 's', samples, noGoal),
        singleFigure(`${role} cut: time, ratio to ${name}`, 'x', ratio, ratioGoal),
      )
    }
  }
  return figures
}

async function prepare(rack: Rack): Promise<ExpectedUnits> {
  const deployment: ExpectedUnits = { rack, units: new Map() }
  const [first = ''] = hostNames(rack)
  const hello = path.join(import.meta.dirname, '../../examples/hello@.service')
  const names = Array.from({ length: unitCount }, (_, at) => `hello@${at + 1}.service`)
  await addExpectedUnits(deployment.units, hello, names)
  const file = path.join(rack.spec.stateDir, 'probe@.service')
  await writeFile(file, writeTemplate)
  await jangada(rack, first, 'submit', hello, file)
  await jangada(rack, first, 'start', ...names)
  await waitForUnits(deployment, hostNames(rack))
  return deployment
}

interface CutOutcome {
  readonly victim: string
  readonly role: 'leader' | 'follower'
  readonly movedCount: number
  /** From the power cut until an engine is asked for the first replacement. Excludes container start-up time. */
  readonly firstCreatedMs: number
  /** From the power cut until the last replacement is running. */
  readonly lastStartedMs: number
  /** From the power cut until a write is committed; undefined when a follower was cut. */
  readonly writeMs: number | undefined
}

async function cutOnce(deployment: ExpectedUnits, cut: number): Promise<CutOutcome> {
  const { rack } = deployment
  const names = hostNames(rack)
  const role = cut % 2 === 0 ? 'follower' : 'leader'
  const counts = await countContainers(rack, names)
  const fullHosts = names.filter((name) => cut === 0 || counts.get(name) === unitsPerFailover)
  // The two hosts with containers take turns in each role.
  const victim = fullHosts[Math.floor(cut / 2) % fullHosts.length]
  if (victim === undefined) throw new Error(`no host has ${unitsPerFailover} containers`)
  const others = names.filter((name) => name !== victim)
  const [survivor = ''] = others
  const leader = role === 'leader' ? victim : survivor
  await makeLeader(rack, leader, survivor)
  // Vary the pause, so that the cuts land at different points of the heartbeat interval.
  await sleep(rack.clock, settleMs + ((cut % 5) / 5) * deadlines(names.length).agentHeartbeatMs)
  // Leadership may have moved during the pause.
  await makeLeader(rack, leader, survivor)

  const containers = (await containersOn(rack, [victim])).filter(isRunning)
  const movedUnits = containers
    .map(({ unit }) => unit)
    .filter((unit) => {
      const rules = deployment.units.get(unit)
      return rules !== undefined && canMove(rules)
    })
  const writeProber = role === 'leader' ? new WriteProber(rack, others[1] ?? '', cut) : undefined
  const { replacements, cutAtMs } = await cutPowerAndWait(
    rack,
    victim,
    others,
    movedUnits,
    (atMs) => {
      writeProber?.stopAtFirstCommitAfter(atMs)
    },
  )
  const firstCreatedMs = (await firstCreationTimeMs(rack, others, movedUnits)) - cutAtMs
  const writtenAtMs = await writeProber?.firstCommitted()
  await recover(deployment, victim, others)
  return {
    victim,
    role,
    movedCount: movedUnits.length,
    firstCreatedMs,
    lastStartedMs: replacements.at(-1)?.afterMs ?? NaN,
    writeMs: writtenAtMs === undefined ? undefined : writtenAtMs - cutAtMs,
  }
}

/** When the first container of `units` was created, on the rack's monotonic clock. */
async function firstCreationTimeMs(
  rack: Rack,
  hosts: readonly string[],
  units: readonly string[],
): Promise<number> {
  const replacements = (await containersOn(rack, hosts)).filter(({ unit }) => units.includes(unit))
  const created = await Promise.all(
    replacements.map(async ({ id, machine }) => {
      const { createdAt } = await inspectContainerStart(await rack.initPid(machine), id)
      return Date.parse(createdAt)
    }),
  )
  return Math.min(...created) - rack.clock.wallMs() + rack.clock.monotonicMs()
}

async function recover(
  deployment: ExpectedUnits,
  victim: string,
  others: readonly string[],
): Promise<void> {
  const { rack } = deployment
  await rack.powerOn(victim)
  await waitForStatus(rack, others[0] ?? '', `${victim} returns`, (status) => {
    return readyMachines(status).includes(victim) && votersOf(status).includes(victim)
  })
  await waitForUnits(deployment, hostNames(rack))
}

async function countContainers(rack: Rack, names: readonly string[]): Promise<Map<string, number>> {
  const running = (await containersOn(rack, names)).filter(isRunning)
  const count = (name: string): number => running.filter(({ machine }) => machine === name).length
  return new Map(names.map((name) => [name, count(name)]))
}

/**
 * Sends a write to one node every few milliseconds, without waiting for the earlier ones. It stops when a
 * write that began after the cut is committed, so that the requests do not delay container starts.
 */
class WriteProber {
  readonly #rack: Rack
  readonly #committed: { readonly beganMs: number; readonly endedMs: number }[] = []
  #cutAtMs = Infinity

  constructor(rack: Rack, host: string, cut: number) {
    this.#rack = rack
    void this.#run(host, cut)
  }

  stopAtFirstCommitAfter(cutAtMs: number): void {
    this.#cutAtMs = cutAtMs
  }

  /**
   * Resolves with the time of the first acknowledgement of a write that began after the cut. Rejects if there
   * is none within `commitTimeoutMs`.
   */
  firstCommitted(): Promise<number> {
    const what = `a write is committed after the power cut (at most ${writesMax} are sent)`
    return until(this.#rack.clock, { what, timeoutMs: commitTimeoutMs }, async () => {
      const after = this.#committed.filter(({ beganMs }) => beganMs >= this.#cutAtMs)
      return after.length === 0 ? undefined : Math.min(...after.map(({ endedMs }) => endedMs))
    })
  }

  async #run(host: string, cut: number): Promise<void> {
    const { clock } = this.#rack
    for (let number = 0; number < writesMax; number += 1) {
      const beganMs = clock.monotonicMs()
      if (this.#committed.some((write) => write.beganMs >= this.#cutAtMs)) return
      const unit = `/v1/units/probe@${cut}-${number}.service`
      requestNode(this.#rack, host, 'PUT', unit, { desired: 'inactive' }).then(
        () => this.#committed.push({ beganMs, endedMs: clock.monotonicMs() }),
        () => undefined,
      )
      await sleep(clock, writeEveryMs)
    }
  }
}
