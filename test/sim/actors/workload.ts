/**
 * Commands that users run through any node's API: they submit, start, stop, edit and destroy units, and
 * rotate the CA.
 */
import type { SeededRandom } from '../../support/random.ts'
import { callApi } from '../../support/call-api.ts'
import { editedFile, instances, type UnitFile, unitFiles } from './unit-files.ts'
import type { SimulatedCluster } from '../cluster.ts'

const changeIntervalMsMax = 1500
/**
 * `share`: the probability that the next command rotates the CA instead of changing a unit. `max`: the
 * largest number of rotations in one simulation. The limit exists because a token stops working after five
 * rotations, and machines always join with the tokens that were created at the start, even after they get a new disk.
 */
const rotations = { share: 0.03, max: 3 }

export class Workload {
  readonly #cluster: SimulatedCluster
  readonly #random: SeededRandom
  readonly #files: readonly UnitFile[]
  readonly counts = { done: 0, refused: 0 }
  #edits = 0
  #rotations = 0
  isStopped = false

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
    this.#random = cluster.random.fork()
    const [lastMachine] = cluster.machines.slice(-1)
    this.#files = unitFiles((lastMachine as (typeof cluster.machines)[0]).id)
  }

  /** Submits and starts every unit, one request at a time. Then changes random units. */
  start(): void {
    void this.#submitAll().then(() => this.#scheduleChange())
  }

  /** Ends the random changes and starts every unit, because all must run at the end of a simulation. */
  async startAll(): Promise<void> {
    this.isStopped = true
    await this.#submitAll()
  }

  async #submitAll(): Promise<void> {
    const launched = { desired: 'launched', replace: true } as const
    for (const { name, file } of this.#files) {
      const body = name.includes('@.') ? { file, replace: true } : { file, ...launched }
      await this.#retryUntilAccepted('PUT', name, body)
    }
    for (const name of instances)
      await this.#retryUntilAccepted('PUT', name, { desired: 'launched' })
  }

  /** Repeats the request, each time through a random node, until it is accepted. */
  async #retryUntilAccepted(method: string, name: string, body: unknown): Promise<void> {
    while (!(await this.#request(method, `units/${name}`, body))) await this.#wait(200)
  }

  #scheduleChange(): void {
    void this.#wait(this.#random.fraction() * changeIntervalMsMax).then(async () => {
      if (this.isStopped) return
      if (this.#rotations < rotations.max && this.#random.fraction() < rotations.share) {
        this.#rotations += 1
        await this.#request('POST', 'ca/rotation', {})
      } else await this.#changeUnit()
      this.#scheduleChange()
    })
  }

  async #changeUnit(): Promise<void> {
    const file = this.#random.pick(this.#files)
    const isTemplate = file.name.includes('@.')
    const name = isTemplate ? this.#random.pick(instances) : file.name
    const choice = this.#random.fraction()
    if (choice < 0.25) await this.#request('POST', `units/${name}/state`, { desired: 'inactive' })
    else if (choice < 0.35)
      await this.#request('POST', `units/${name}/state`, { desired: 'loaded' })
    else if (choice < 0.5 && !isTemplate) {
      this.#edits += 1
      await this.#request('PUT', `units/${name}`, {
        file: editedFile(file, this.#edits).file,
        replace: true,
      })
    } else if (choice < 0.6 && !isTemplate)
      await this.#request('DELETE', `units/${name}`, undefined)
    else {
      const source = isTemplate ? {} : { file: file.file, replace: true }
      await this.#request('PUT', `units/${name}`, { ...source, desired: 'launched' })
    }
  }

  /** Resolves to false when the request is refused or not answered in time. */
  #request(method: string, path: string, body: unknown): Promise<boolean> {
    const { time, machines, timeline } = this.#cluster
    const available = machines.filter(({ process, isPaused }) => process?.server && !isPaused)
    const machine = available.length === 0 ? undefined : this.#random.pick(available)
    const server = machine?.process?.server
    if (machine === undefined || server === undefined) return Promise.resolve(false)
    return new Promise((resolve) => {
      const finish = (status: number): void => {
        timer.cancel()
        const isDone = status < 300
        this.counts[isDone ? 'done' : 'refused'] += 1
        const what = JSON.stringify(body ?? {}).replace(/"file":"[^"]*",?/, '')
        timeline.addLine('users', `${method} ${path} ${what} at ${machine.name}: ${status}`)
        resolve(isDone)
      }
      const timer = time.after(8000, () => finish(504))
      const client = this.#cluster.rootOn(machine)
      const call = { method, url: `/v1/${path}`, body, client }
      void callApi(server.api, call).then(({ status }) => {
        if (server.isAlive()) finish(status)
      })
    })
  }

  #wait(ms: number): Promise<void> {
    return new Promise((resolve) => this.#cluster.time.after(ms, resolve))
  }
}
