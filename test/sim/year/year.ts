/**
 * The life of a small cluster, day by day. Only the seconds around each event are simulated. The hours between them are
 * skipped (`skipped-time.ts`).
 */
import { backupTasks, jobs, jobStatuses } from '../../../src/core/records/keyspace.ts'
import { scheduledJobName } from '../../../src/base/units/schedules.ts'
import { parseCalendar } from '../../../src/node/workloads/schedules/calendar.ts'
import { addTarget, backupsIn } from '../../node/backups/fixture.ts'
import { SimulatedCluster } from '../cluster.ts'
import { pointHostsAt } from '../helpers/certificate-helpers.ts'
import { jobFile } from '../helpers/job-helpers.ts'
import { electionSafety } from '../invariants/election-safety.ts'
import { assertHolds } from '../invariants/invariant.ts'
import { neverTwice } from '../invariants/never-twice.ts'
import { stateMachineSafety } from '../invariants/state-machine-safety.ts'
import type { SimulatedMachine } from '../machine.ts'
import { afterSkipMs, wallMsAtZero } from '../ports/clock.ts'
import * as applications from './applications.ts'
import { findLapsedCertificates } from './certificates.ts'
import { Client, rootOf, waitFor, waitUntil } from './client.ts'
import { compareRuns, cronOf, type DailyTime, runMsOn } from './daily-runs.ts'
import { Upkeep } from './upkeep.ts'

const hourMs = 3_600_000
const dayMs = 24 * hourMs
/** Both times are in the hour that the end of daylight saving time repeats. Its start skips the first. */
const night: DailyTime = { hour: 2, minute: 30, timeZone: 'Europe/Berlin' }
const morning: DailyTime = { hour: 1, minute: 30, timeZone: 'America/New_York' }
const schedules = { night, morning }
/** Between these days, only one machine has faults and is replaced. The others keep their processes and roles. */
export const calmDays = { first: 25, last: 330 }
const upgradeDays = [20, 340, 370]
const rotationDays = [15, 200]
const reads = ['status', 'units', 'machines', 'alerts', 'certificates', 'volumes', 'schedules']

const memberSizes = { entriesBetweenSnapshots: 500, segmentBytes: 131_072 }
const shape = { machines: 4, voters: 3, workers: 1, memberSizes } as const
/** The other invariants would double the time. */
const invariants = [stateMachineSafety, electionSafety, neverTwice]

const assertNone = (invariant: string, problems: readonly string[]): void =>
  assertHolds(problems.length === 0, invariant, problems.join('; '))

export class Year {
  readonly cluster: SimulatedCluster
  /** Day 1 is the day after the cluster was created. */
  day = 0
  readonly #upkeep: Upkeep
  /** The names of all jobs, and the start times of all backups, in the order of their creation. */
  readonly #jobs: string[] = []
  readonly #backups = new Map<string, number>()
  #yesterdaysToken: string | undefined
  #calmTerm: number | undefined

  constructor(seed: number, onLine?: (line: string) => void) {
    this.cluster = new SimulatedCluster({ seed, shape, invariants, ...(onLine && { onLine }) })
    this.#upkeep = new Upkeep(this.cluster)
    this.cluster.records.onRevision(({ events }) => {
      for (const event of events) {
        if (event.kind !== 'put') continue
        const { key, version } = event.item
        if (key.startsWith(jobs.prefix) && version === 1) this.#jobs.push(jobs.partsOf(key)[0])
        const task = key === backupTasks.key('current') && backupTasks.read(event.item)?.value
        if (task && task.kind === 'backup') this.#backups.set(task.id, task.startedMs)
      }
    })
  }

  async start(): Promise<void> {
    const { cluster } = this
    // The import of the cron library takes real time, and the simulation would not wait for it.
    await parseCalendar(cronOf(night))
    if (!(await cluster.start())) throw new Error('the cluster did not start')
    await this.#skipTo(wallMsAtZero + 12 * hourMs)
    const root = rootOf(cluster)
    pointHostsAt(cluster, cluster.machines[0]!)
    await root.request('PUT', '/v1/receivers/pager', { kind: 'webhook', url: 'https://pager.test' })
    const settings = { 'image-gc-ceiling-percent': '10', 'image-gc-floor-percent': '9' }
    await root.request('PATCH', '/v1/settings', { settings })
    await root.request('PUT', '/v1/secrets/password', { value: 'first' })
    for (const [name, time] of Object.entries(schedules)) {
      const job = { file: jobFile('echo done') }
      await root.request('PUT', `/v1/schedules/${name}`, { ...cronOf(time), job, keep: 3 })
    }
    await applications.deployShop(cluster, root, 0)
    await this.#upkeep.untilRecovered()
    const keep = { last: 2, daily: 7, weekly: 4, monthly: 0 }
    await addTarget(cluster, { ...cronOf(night), keep })
    await waitFor(cluster, () => findLapsedCertificates(cluster, applications.shopHost))
  }

  async liveDay(): Promise<void> {
    const { cluster } = this
    this.day += 1
    const dateMs = wallMsAtZero + this.day * dayMs
    cluster.timeline.addLine('calendar', `day ${this.day}`)
    await this.#runSchedule('night', runMsOn(dateMs, night))
    await this.#untilBackedUp()
    await this.#runSchedule('morning', runMsOn(dateMs, morning))
    await this.#skipTo(dateMs + 10 * hourMs)
    await this.#work()
    await this.#skipTo(dateMs + 14 * hourMs)
    await this.#maintain()
    await this.#skipTo(dateMs + 20 * hourMs)
    this.#checkTerm()
  }

  /** Lets everything end that ends by itself within an hour. */
  async rest(): Promise<void> {
    for (let round = 0; round < 15; round += 1)
      await this.#skipTo(this.cluster.time.wallMs + 300_000)
    await this.cluster.runFor(20_000)
  }

  /** Compares all runs so far with the calendar. */
  checkRuns(): void {
    const timesOf = (time: DailyTime): number[] =>
      Array.from({ length: this.day }, (_, at) => runMsOn(wallMsAtZero + (at + 1) * dayMs, time))
    for (const [name, time] of Object.entries(schedules)) {
      const found = this.#jobs
        .filter((job) => job.startsWith(`${name}-`))
        .map((job) => Date.parse(job.replace(/.*-(....)(..)(..T..)(..)/, '$1-$2-$3:$4:')))
      assertNone(`schedule ${name}`, compareRuns(timesOf(time), found))
    }
    const minutes = [...this.#backups.values()].map((atMs) => atMs - (atMs % 60_000))
    assertNone('backups', compareRuns(timesOf(night), minutes))
  }

  /** Certificates are checked before any node has had a chance to react to the skip. */
  async #skipTo(wallMs: number): Promise<void> {
    const { cluster } = this
    cluster.time.skip(wallMs - cluster.time.wallMs)
    if (this.day > 0)
      assertNone('certificates', findLapsedCertificates(cluster, applications.shopHost))
    await cluster.runFor(afterSkipMs + 200)
  }

  async #runSchedule(name: string, runMs: number): Promise<void> {
    await this.#skipTo(runMs)
    const job = scheduledJobName(name, runMs)
    await waitUntil(this.cluster, `${job} has succeeded`, () => this.#stateOf(job) === 'succeeded')
  }

  #stateOf(job: string): string | undefined {
    const stored = this.cluster.records.get(jobStatuses.key(job))
    return stored && jobStatuses.read(stored)?.value.state
  }

  async #untilBackedUp(): Promise<void> {
    const { cluster } = this
    const readTask = () => {
      const stored = cluster.records.get(backupTasks.key('current'))
      return stored && backupTasks.read(stored)?.value
    }
    const hasEnded = (): boolean => this.#backups.size >= this.day && !!readTask()?.endedMs
    await waitUntil(cluster, 'the backup has ended', hasEnded)
    const [newest] = backupsIn(cluster)
    const isWhole = readTask()?.error === undefined && newest?.state === 'complete'
    assertHolds(isWhole, 'backups', () => JSON.stringify(readTask()))
  }

  /** Each day has its own token, and another machine takes the requests. */
  async #work(): Promise<void> {
    const { cluster, day } = this
    const root = rootOf(cluster)
    const token = await root.createToken({ role: 'admin', ttlMs: 12 * hourMs })
    await cluster.runFor(100)
    const machine = cluster.random.pick(this.#upkeep.machines)
    if (this.#yesterdaysToken !== undefined) {
      const expired = new Client(cluster, machine, this.#yesterdaysToken)
      const { status } = await expired.call('GET', '/v1/units')
      assertHolds(status === 401, 'tokens', `an expired token gets ${status}`)
    }
    this.#yesterdaysToken = token
    const client = new Client(cluster, machine, token)
    if (day % 7 === 0) await client.request('PUT', '/v1/secrets/password', { value: `day ${day}` })
    await applications.deployShop(cluster, client, day)
    if (day % 3 === 1) await applications.deployPreview(cluster, client, day)
    if (day % 3 === 2) await applications.startBatch(client, day)
    await applications.takeLock(client, day)
    await applications.untilDeployed(cluster, day)
    const hasEnded = (): boolean => this.#stateOf(`batch${day}`) !== 'running'
    await waitUntil(cluster, 'the batch has ended', hasEnded)
    await client.request('GET', `/v1/${reads[day % reads.length]}`)
  }

  async #maintain(): Promise<void> {
    const { cluster, day } = this
    const upkeep = this.#upkeep
    if (day % 3 === 1) await applications.removePreview(cluster, rootOf(cluster), day)
    if (upgradeDays.includes(day)) await upkeep.upgrade(`1.${day}.0`)
    else if (rotationDays.includes(day)) {
      await rootOf(cluster).request('POST', '/v1/ca/rotation', { force: true })
      await cluster.runFor(5000)
    } else if (day % 30 === 3) await upkeep.replace(this.#newestFollower())
    else if (day % 6 === 2) {
      const victim = this.#isCalm ? this.#newestFollower() : cluster.random.pick(upkeep.machines)
      await upkeep.injectFault(victim)
    }
  }

  get #isCalm(): boolean {
    return this.day >= calmDays.first && this.day <= calmDays.last
  }

  #newestFollower(): SimulatedMachine {
    return this.#upkeep.machines.findLast(
      (machine) => machine.spec.roleCeiling === 'voter' && machine !== this.cluster.leader?.machine,
    )!
  }

  /** An election would clear the memory of the controllers, and so hide their leaks. */
  #checkTerm(): void {
    if (!this.#isCalm) return
    const term = this.cluster.leader?.store.member.leadership.term
    this.#calmTerm ??= term
    assertHolds(term === this.#calmTerm, 'calm days', 'there was an election')
  }
}
