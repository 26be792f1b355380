/** The BMCs of simulated machines, with their faults. */
import { type BmcAddress, bmcError, type BmcState } from '../../../src/base/machines/bmc.ts'
import { type Clock, sleep } from '../../../src/ports/clock.ts'
import { type BmcClient, type BmcCommand, bmcMsMax } from '../../../src/ports/network/bmc.ts'
import { account } from '../../support/bmc/machine.ts'

/** What a BMC switches. */
export interface Chassis {
  isOn(): boolean
  setOn(isOn: boolean): void
}

/** The time after which the real client gives up on a silent BMC. */
const silenceMs = 7000

export class SimulatedBmc {
  uuid: string
  password = account.password
  isSilent = false
  /** The time for each half of an exchange: until the BMC acts, and until its answer has arrived. */
  delayMs = 20
  /** If true, the BMC accepts `on` and `off`, and does nothing. */
  isStuck = false
  logins = 0
  /** The commands that had an effect. */
  readonly commands: BmcCommand[] = []
  readonly #chassis: Chassis

  constructor(uuid: string, chassis: Chassis) {
    this.uuid = uuid
    this.#chassis = chassis
  }

  handle(address: BmcAddress, password: string, command: BmcCommand): BmcState {
    const { uuid } = this
    this.logins += 1
    if (address.user !== account.user) throw bmcError('JGD_BMC_USER', address, 'has no such user')
    if (password !== this.password)
      throw bmcError('JGD_BMC_PASSWORD', address, 'has another password')
    if (uuid !== (address.uuid ?? uuid))
      throw bmcError('JGD_BMC_CHANGED', address, 'belongs to another machine than before')
    const isOn = this.#chassis.isOn()
    const switches = command === (isOn ? 'off' : 'on') && !this.isStuck
    if (switches || command === 'netboot') this.commands.push(command)
    if (switches) this.#chassis.setOn(!isOn)
    return { isOn, uuid }
  }
}

/** BMCs have a network of their own, so partitions do not affect them. */
export const simulatedBmcClient = (
  clock: Clock,
  bmcAt: (host: string) => SimulatedBmc | undefined,
): BmcClient => ({
  async send(address, password, command) {
    const bmc = bmcAt(address.host)
    const isSilent = bmc === undefined || bmc.isSilent
    await sleep(clock, isSilent ? silenceMs : Math.min(bmc.delayMs, bmcMsMax / 2))
    if (isSilent) throw bmcError('JGD_BMC_SILENT', address, 'does not answer')
    const state = bmc.handle(address, password, command)
    await sleep(clock, Math.min(bmc.delayMs, bmcMsMax / 2))
    return state
  },
})
