/** Watches the devices of this machine, so that the machine's record lists them for the scheduler. */
import { once } from '../../../base/collections/memoize.ts'
import { TokenBucket } from '../../../base/concurrency/token-bucket.ts'
import { utf8 } from '../../../base/encoding/bytes.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { describeError } from '../../../base/errors.ts'
import { devicesMax } from '../../../core/records/schemas/machine.ts'
import { type Clock, sleep, untilTickMs } from '../../../ports/clock.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { Log } from '../../../ports/log.ts'

const checkEveryMs = 5000
/**
 * Each change to a machine's record is sent to all machines, so a flapping device must not change the record at each
 * check.
 */
const changesBurst = 10
const changesPerSecond = 1 / 300
/** Every machine keeps the records of all machines, so records must stay small. This allows about 200 paths. */
const listBytesMax = 4096

export interface MachineDevicesOptions {
  readonly host: Pick<Host, 'devices'>
  readonly clock: Clock
  readonly log: Log
  readonly onChange: () => void
}

export class MachineDevices {
  readonly #options: MachineDevicesOptions
  /** The agent waits for this before it registers. Otherwise the machine would at first be offered every unit. */
  readonly firstRead = once(() => this.#read())
  /**
   * The result of the last successful read. `devices` is absent before the first successful read, and if the list is
   * too long. The whole field is undefined if the system does not list its devices.
   */
  #lastRead: { readonly devices?: readonly string[] } | undefined = {}

  constructor(options: MachineDevicesOptions) {
    this.#options = options
  }

  /** Undefined if the devices are unknown or too many. With a truncated list, the other devices would seem absent. */
  get reported(): readonly string[] | undefined {
    return this.#lastRead?.devices
  }

  /** Runs until `signal` aborts. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, onChange } = this.#options
    const changes = new TokenBucket(changesPerSecond, changesBurst, clock.monotonicMs())
    let hasChanged = false
    await this.firstRead()
    while (this.#lastRead !== undefined) {
      await sleep(clock, untilTickMs(clock, checkEveryMs), signal)
      if (signal.aborted) return
      const before = this.reported
      await this.#read()
      hasChanged ||= !sameJson(before, this.reported)
      if (!hasChanged || !changes.take(clock.monotonicMs())) continue
      hasChanged = false
      onChange()
    }
  }

  async #read(): Promise<void> {
    try {
      const devices = await this.#options.host.devices()
      this.#lastRead = devices && (fitsInRecord(devices) ? { devices } : {})
    } catch (error) {
      this.#options.log.debug('cannot list the devices', { cause: describeError(error) })
    }
  }
}

const fitsInRecord = (devices: readonly string[]): boolean =>
  devices.length <= devicesMax && utf8(JSON.stringify(devices)).length <= listBytesMax
