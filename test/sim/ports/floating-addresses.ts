/** The floating addresses in the kernel of a simulated machine. Machines in the same /24 network are on one link. */
import { type Clock, sleep } from '../../../src/ports/clock.ts'
import type { FloatingDevice } from '../../../src/ports/network/floating-addresses.ts'

export interface SimulatedLink {
  readonly mac: string
  /** The fixed address of this machine. */
  address(): string
  /** The devices of the other machines that a packet reaches, and whose answer comes back. */
  neighbours(): readonly SimulatedFloatingDevice[]
}

const subnetOf = (address: string): string => address.replace(/\d+$/, '0/24')
const noLink: SimulatedLink = {
  mac: '02:00:00:00:00:01',
  address: () => '10.0.0.1',
  neighbours: () => [],
}

export class SimulatedFloatingDevice {
  readonly addresses = new Set<string>()
  /** This machine's ARP table: the last machine that has announced each address. */
  readonly heard = new Map<string, SimulatedFloatingDevice>()
  readonly #link: SimulatedLink
  /** Those of the current process. */
  readonly #listeners = new Set<() => void>()
  #otherSubnets: readonly string[] | undefined
  takeError: Error | undefined
  /** A command may fail after it has had its effect. */
  takesDespiteError = false

  constructor(link = noLink) {
    this.#link = link
  }

  /** Replaces the subnet of the machine's address. */
  setSubnets(subnets: readonly string[] | undefined): void {
    this.#otherSubnets = subnets
    this.linkChanged()
  }

  linkChanged(): void {
    for (const listener of this.#listeners) listener()
  }

  get #subnets(): readonly string[] {
    return this.#otherSubnets ?? [subnetOf(this.#link.address())]
  }

  #neighboursOn(address: string): readonly SimulatedFloatingDevice[] {
    return this.#link.neighbours().filter((each) => each.#subnets.includes(subnetOf(address)))
  }

  /** The port for one process, which ends with its clock. */
  connect(clock: Clock): FloatingDevice {
    const hasLink = (address: string): boolean => this.#subnets.includes(subnetOf(address))
    this.#listeners.clear()
    return {
      subnets: () => this.#subnets,
      watchSubnets: (listener) => void this.#listeners.add(listener),
      held: async () => [...this.addresses],
      take: async (address) => {
        await sleep(clock, 30)
        if (this.takeError === undefined || this.takesDespiteError) this.addresses.add(address)
        if (this.takeError !== undefined) throw this.takeError
      },
      restore: async () => {
        if (this.takeError !== undefined) throw this.takeError
      },
      release: async (address) => void this.addresses.delete(address),
      announce: async (address) => {
        if (hasLink(address))
          for (const each of this.#neighboursOn(address)) each.heard.set(address, this)
      },
      probe: async (address) => {
        if (!hasLink(address)) return undefined
        const other = [this, ...this.#neighboursOn(address)].find(
          (each) =>
            each.#link.address() === address || (each !== this && each.addresses.has(address)),
        )
        await sleep(clock, 100)
        return { ownMac: this.#link.mac, otherMac: other && other.#link.mac }
      },
    }
  }
}
