/** The system of a simulated machine that behaves like a netbooted one: each boot may bring another image. */
import type { JangadaError } from '../../src/base/errors.ts'
import type { RunningSystem } from '../../src/ports/running-system.ts'
import type { SimulatedTime } from './clock.ts'
import type { SimulatedMachine } from './machine.ts'

/** The time from the request until the node stops. The node still answers requests meanwhile. */
const shutdownMs = 1500
/** The time for which the machine is off. */
const bootMs = 3000

export class SimulatedSystem implements RunningSystem {
  /** The digest of the root image that runs. */
  rootImage: string
  /** The root image that the machine starts from its disk. */
  bootSlot: string
  /** The machine keeps its state in the simulation, but reports that it has no disk. */
  hasDisk = true
  /** The number of requests to reboot. */
  reboots = 0
  /** The machine stays off after a reboot. */
  staysOff = false
  /** `storeBootSlot` fails with this error. */
  storeError: JangadaError | undefined
  /** `reboot` fails with this error. */
  rebootError: Error | undefined
  /** The number of containers that ran at the last request to reboot. */
  containersAtReboot = 0
  /** The root image of the next boot. By default, the machine starts from its disk. */
  chooseImage = (): string => this.bootSlot
  readonly #machine: SimulatedMachine
  readonly #time: SimulatedTime

  constructor(machine: SimulatedMachine, time: SimulatedTime, rootImage: string) {
    this.#machine = machine
    this.#time = time
    this.rootImage = rootImage
    this.bootSlot = rootImage
  }

  async storeBootSlot(rootImage: string): Promise<boolean> {
    if (this.storeError !== undefined) throw this.storeError
    this.bootSlot = rootImage
    return true
  }

  async reboot(): Promise<void> {
    this.containersAtReboot = this.#machine.engine.running.length
    if (this.rebootError !== undefined) throw this.rebootError
    this.reboots += 1
    this.#time.after(shutdownMs, () => void this.#shutDown())
  }

  /** Called when the machine gets power. */
  boot(): void {
    this.rootImage = this.chooseImage()
  }

  async #shutDown(): Promise<void> {
    await this.#machine.process?.stop({ isShuttingDown: true })
    if (this.#machine.hasPower) this.#machine.losePower()
    if (!this.staysOff) this.#time.after(bootMs, () => this.#machine.restorePower())
  }
}
