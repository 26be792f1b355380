/** Keeps this machine's record up to date: collects the facts about the machine, and registers it until that succeeds. */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { hasLeftBoard } from '../../../base/machines/identity.ts'
import { sleep } from '../../../ports/clock.ts'
import type { EngineInfo } from '../../../ports/engine/containers.ts'
import type { HostFacts } from '../../../ports/host/host.ts'
import type { AgentOptions } from '../agent-options.ts'
import { type RetryContext, retryUntilDone } from '../retry.ts'
import type { MachineDevices } from './devices.ts'
import { type MachineFacts, register } from './register.ts'

/** How often a machine that has left the cluster checks whether it has been readmitted. */
const readmissionCheckMs = 5000

type RegistrationOptions = AgentOptions &
  RetryContext & {
    readonly hostFacts: () => Promise<HostFacts>
    readonly machineDevices: Pick<MachineDevices, 'firstRead' | 'reported'>
    /** Undefined until the agent has connected to the engine. */
    readonly engineInfo: () => EngineInfo | undefined
    readonly encryption: () => MachineFacts['encryption']
    readonly floatingSubnets: () => readonly string[]
    /** The record has the id of this boot, whether it had to be written or not. */
    readonly onRegistered: (outcome: 'written' | 'unchanged') => void
  }

export class Registration {
  readonly #options: RegistrationOptions
  readonly #task = new CoalescedTask(() => this.#registerUntilDone())
  #hasLeft = false
  readonly #rebooted = Promise.withResolvers<void>()

  constructor(options: RegistrationOptions) {
    this.#options = options
  }

  /** Resolves if the machine's record turns out to be from an earlier boot. */
  get rebooted(): Promise<void> {
    return this.#rebooted.promise
  }

  /** Registers the machine with its current facts, in the background. */
  request(): void {
    this.#task.request()
  }

  #registerUntilDone(): Promise<void> {
    return retryUntilDone(this.#options, 'cannot register this machine yet', async () => {
      const host = await this.#options.hostFacts()
      await this.#options.machineDevices.firstRead()
      const outcome = await register(this.#options, (admission, previous) => {
        if (previous !== undefined && previous.bootId !== host.bootId) this.#rebooted.resolve()
        const admitted = admission?.admittedHardware ?? admission
        const hasLeft = admitted && hasLeftBoard(admitted, host)
        return { ...this.#machineFacts(host), ...(hasLeft && { hasLeftBoard: true }) }
      })
      if (outcome === 'written') {
        const { log, machineId } = this.#options
        // The system image keeps the last line with a `machineStatus` on its screen.
        log.info('this machine is registered as ready', { machineId, machineStatus: 'ready' })
      }
      if (outcome === 'written' || outcome === 'unchanged') this.#options.onRegistered(outcome)
      if (outcome === 'left') await this.#pauseAfterLeaving()
      return outcome !== 'conflict'
    })
  }

  /**
   * Delays the next registration attempt after this machine has left the cluster. The delay is needed because the
   * leader keeps asking the machine to register.
   */
  async #pauseAfterLeaving(): Promise<void> {
    const { log, clock, signal } = this.#options
    if (!this.#hasLeft)
      log.warn('this machine has left the cluster: stopping its units', { machineStatus: 'left' })
    this.#hasLeft = true
    await sleep(clock, readmissionCheckMs, signal)
  }

  #machineFacts({ bootId, cpus, memoryBytes }: HostFacts): MachineFacts {
    const engine = this.#options.engineInfo()
    const bootAddresses = this.#options.bootAddresses?.() ?? []
    const dhcpSubnets = this.#options.dhcpSubnets?.() ?? []
    const floatingSubnets = this.#options.floatingSubnets()
    const caKeyHash = this.#options.caKeyHash?.()
    const certificateExpiresMs = this.#options.certificateExpiresMs?.()
    const encryption = this.#options.encryption()
    const proposedBmc = this.#options.proposedBmc?.()
    const devices = this.#options.machineDevices.reported
    return {
      ...this.#options.facts,
      ...(caKeyHash !== undefined && { caKeyHash }),
      ...(certificateExpiresMs !== undefined && { certificateExpiresMs }),
      ...(this.#options.hasBootSlot?.() === true && { hasBootSlot: true }),
      address: this.#options.address(),
      ...(bootAddresses.length === 0 ? {} : { bootAddresses: [...bootAddresses] }),
      ...(dhcpSubnets.length === 0 ? {} : { dhcpSubnets: [...dhcpSubnets] }),
      ...(floatingSubnets.length === 0 ? {} : { floatingSubnets: [...floatingSubnets] }),
      bootId,
      // Use the smaller value: the engine does not know the host's limits, and the host does not know the
      // engine's.
      cpus: Math.min(cpus, engine?.cpus ?? cpus),
      memoryBytes: Math.min(memoryBytes, engine?.memoryBytes ?? memoryBytes),
      liveRestore: engine?.liveRestore ?? false,
      ...(encryption && { encryption }),
      ...(proposedBmc && { proposedBmc }),
      ...(devices && { devices: [...devices] }),
    }
  }
}
