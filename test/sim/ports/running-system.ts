/** The operating system of a simulated netbooted machine. Each boot may start a different image. */
import type { JangadaError } from '../../../src/base/errors.ts'
import type { ImageIdentity } from '../../../src/base/machines/image-manifest.ts'
import type { RunningSystem } from '../../../src/ports/host/running-system.ts'
import type { SimulatedTime } from './clock.ts'
import type { SimulatedMachine } from '../machine.ts'

/** The time from the reboot request until the node stops. The node still answers requests meanwhile. */
const shutdownMs = 1500
/** How long the machine stays off during a reboot. */
const bootMs = 3000

export class SimulatedSystem implements RunningSystem {
  /** The digest of the running root image. */
  rootImage: string
  /** The id of the running image. */
  imageId: string
  /** The image that is stored on the machine's disk, in its boot slot. */
  bootSlot: ImageIdentity
  /** If false, the machine reports that it has no disk, although the simulation still keeps its state. */
  hasDisk = true
  /** If true, the machine reports no system image, like one with Debian on its disk. */
  isInstalled = false
  /** The number of requests to reboot. */
  reboots = 0
  /** If true, the machine does not come back from a reboot. */
  staysOff = false
  /** `storeBootSlot` fails with this error. */
  bootSlotWriteError: JangadaError | undefined
  /** `reboot` fails with this error. */
  rebootError: Error | undefined
  /** The number of running containers at the last reboot request. */
  containersAtReboot = 0
  /** Returns the image for the next boot. By default, the machine boots the image on its disk. */
  chooseImage = (): ImageIdentity => this.bootSlot
  readonly #machine: SimulatedMachine
  readonly #time: SimulatedTime

  constructor(machine: SimulatedMachine, time: SimulatedTime, image: ImageIdentity) {
    this.#machine = machine
    this.#time = time
    this.rootImage = image.rootImage
    this.imageId = image.imageId
    this.bootSlot = image
  }

  async storeBootSlot(image: ImageIdentity): Promise<boolean> {
    if (this.bootSlotWriteError !== undefined) throw this.bootSlotWriteError
    this.bootSlot = image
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
    const { rootImage, imageId } = this.chooseImage()
    this.rootImage = rootImage
    this.imageId = imageId
  }

  async #shutDown(): Promise<void> {
    await this.#machine.process?.stop({ isShuttingDown: true })
    if (this.#machine.hasPower) this.#machine.losePower()
    if (!this.staysOff) this.#time.after(bootMs, () => this.#machine.restorePower())
  }
}
