/** The power supply and the network card of a simulated machine. */
import type { Link } from '../../../src/ports/network/datagrams.ts'
import type { Power } from '../../../src/ports/host/power.ts'
import type { Timer } from '../../../src/ports/clock.ts'
import type { Chassis } from './bmc.ts'
import type { SimulatedTime } from './clock.ts'
import type { SimulatedMachine } from '../machine.ts'

/** The time from the power-off request until the node stops. */
const shutdownMs = 500

export class SimulatedPower implements Power, Chassis {
  /** The time from the magic packet until the node starts. */
  bootMs = 3000
  /** The problem that `enableWakeOnLan` reports; undefined if it succeeds. */
  problem: string | undefined
  /** If true, Wake-on-LAN can be enabled on the card, but the firmware ignores magic packets. */
  ignoresPackets = false
  /** If true, the node reports success when asked to wake other machines, but sends no packets. */
  shouldDropWakePackets = false
  /** `powerOff` fails with this error. */
  powerOffError: Error | undefined
  /** The number of magic packets that this machine has received. */
  packets = 0
  shutdowns = 0
  /** The number of running containers at the last `powerOff`. */
  containersAtShutdown = 0
  #isEnabled = false
  /** The timer until the node starts, after its BMC has switched the machine on. */
  #boot: Timer | undefined
  readonly #machine: SimulatedMachine
  readonly #time: SimulatedTime

  constructor(machine: SimulatedMachine, time: SimulatedTime) {
    this.#machine = machine
    this.#time = time
  }

  links(): readonly Link[] {
    const { macs, address } = this.#machine.facts()
    return [{ name: 'eth0', index: 2, mac: macs[0]!, address, prefixLength: 16, mtuBytes: 1500 }]
  }

  async enableWakeOnLan(): Promise<string | undefined> {
    this.#isEnabled = this.problem === undefined
    return this.problem
  }

  async powerOff(): Promise<void> {
    if (this.powerOffError !== undefined) throw this.powerOffError
    this.shutdowns += 1
    this.containersAtShutdown = this.#machine.engine.running.length
    this.#time.after(shutdownMs, () => void this.#shutDown())
  }

  isOn(): boolean {
    return this.#machine.hasPower || this.#boot !== undefined
  }

  setOn(isOn: boolean): void {
    this.#boot?.cancel()
    this.#boot = undefined
    if (!isOn && this.#machine.hasPower) this.#machine.losePower()
    if (!isOn) return
    this.#boot = this.#time.after(this.bootMs, () => {
      this.#boot = undefined
      if (!this.#machine.hasPower) this.#machine.restorePower()
    })
  }

  /** Called when Wake-on-LAN packets for these MAC addresses are sent on the link. */
  receive(macs: readonly string[]): void {
    if (!this.links().some(({ mac }) => macs.includes(mac))) return
    this.packets += 1
    if (this.#machine.hasPower || !this.#isEnabled || this.ignoresPackets) return
    this.#isEnabled = false
    this.#time.after(this.bootMs, () => this.#machine.restorePower())
  }

  async #shutDown(): Promise<void> {
    await this.#machine.process?.stop({ isShuttingDown: true })
    if (this.#machine.hasPower) this.#machine.losePower()
  }
}
