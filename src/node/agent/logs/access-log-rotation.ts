/** Gives this machine's proxies a file for their access log, and rotates it. It never reads a request. */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { isProxyUnit } from '../../../base/network/proxy.ts'
import type { ContainerSpec, Mount } from '../../../base/units/container-spec.ts'
import { accessLogFile, planRotation } from '../../../core/proxy/access-log.ts'
import { proxyUser } from '../../../core/proxy/traefik.ts'
import { type Clock, pollUntil, type Timer } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { AccessLogFiles } from '../../../ports/files/access-log-files.ts'
import type { Log } from '../../../ports/log.ts'
import type { Run } from '../../logs/runs.ts'

const idleEveryMs = 1000
/** A file has room for about 10,000 more requests when its rotation is due. */
const busyEveryMs = 200
/** A file that has grown by this much between two checks is busy. */
const busyBytes = 65_536
const firstFileMsMax = 5000

export interface AccessLogRotationOptions {
  readonly accessLogFiles: AccessLogFiles
  readonly containers: Pick<Containers, 'sendSignal'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

type Container = Pick<Run, 'id' | 'unit'>

export class AccessLogRotation {
  readonly #options: AccessLogRotationOptions
  readonly #task = new CoalescedTask(() => this.#update())
  /** Undefined until the first `setUnits`, so that the files of an earlier node are kept or removed. */
  #isNeeded: boolean | undefined
  #containers: readonly Container[] = []
  /** The file to which this process has pointed the link. */
  #current: number | undefined
  /** The numbers and sizes of the earlier files, when the proxies last got their signal. */
  #signalledAt = ''
  /** The size of the newest file at the last check. */
  #bytes = 0
  #timer: Timer | undefined
  #problem = ''

  constructor(options: AccessLogRotationOptions) {
    this.#options = options
  }

  /** Call this with all units that are placed on this machine or have a container on it, and the started containers. */
  setUnits(units: readonly string[], containers: readonly Container[]): void {
    const isNeeded = units.some(isProxyUnit)
    this.#containers = containers
    if (isNeeded === this.#isNeeded) return
    this.#isNeeded = isNeeded
    this.#task.request()
  }

  /** Mounts the files in a proxy. If there are none, the proxy serves without a log. */
  async addToContainer(container: ContainerSpec, unit: string): Promise<ContainerSpec> {
    if (!isProxyUnit(unit)) return container
    await pollUntil(this.#options, () => this.#current !== undefined, { msMax: firstFileMsMax })
    if (this.#current === undefined) return container
    const Source = this.#options.accessLogFiles.directory
    const mount: Mount = { Type: 'bind', Source, Target: accessLogFile.directory }
    const Mounts = [...(container.HostConfig?.Mounts ?? []), mount]
    return { ...container, HostConfig: { ...container.HostConfig, Mounts } }
  }

  /** Never rejects. */
  async #update(): Promise<void> {
    const { clock, log, signal } = this.#options
    this.#timer?.cancel()
    if (signal.aborted) return
    const bytesBefore = this.#bytes
    try {
      if (this.#isNeeded !== true) return await this.#removeAll()
      await this.#rotate()
      this.#problem = ''
    } catch (error) {
      const cause = describeError(error)
      if (cause !== this.#problem) log.warn('cannot rotate the access log', { cause })
      this.#problem = cause
    }
    const isBusy = Math.abs(this.#bytes - bytesBefore) >= busyBytes
    this.#timer = clock.after(isBusy ? busyEveryMs : idleEveryMs, () => this.#task.request())
  }

  async #removeAll(): Promise<void> {
    const { accessLogFiles } = this.#options
    this.#current = undefined
    this.#signalledAt = ''
    for (const { number } of await accessLogFiles.list()) await accessLogFiles.remove(number)
  }

  async #rotate(): Promise<void> {
    const { accessLogFiles, containers } = this.#options
    const files = await accessLogFiles.list()
    this.#bytes = files.at(-1)?.bytes ?? 0
    const { current, expired } = planRotation(files)
    for (const number of expired) await accessLogFiles.remove(number)
    if (current !== this.#current)
      await accessLogFiles.begin(current, { uid: proxyUser, link: accessLogFile.name })
    this.#current = current
    // An earlier file that still grows shows that a proxy has missed its signal.
    const earlier = files
      .filter(({ number }) => number !== current && !expired.includes(number))
      .map(({ number, bytes }) => `${number} ${bytes}`)
      .join()
    const proxies = this.#containers.filter(({ unit }) => isProxyUnit(unit))
    if (earlier === this.#signalledAt || proxies.length === 0) return
    for (const { id } of proxies) await containers.sendSignal(id, accessLogFile.reopenSignal)
    this.#signalledAt = earlier
  }
}
