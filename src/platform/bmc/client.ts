/** Implements `ports/BmcClient`. The code of a protocol is loaded when it is first used. */
import { describeError, isJangadaError } from '../../base/errors.ts'
import { bmcError } from '../../base/machines/bmc.ts'
import { type BmcClient, bmcMsMax } from '../../ports/network/bmc.ts'
import type { BmcSession } from './session.ts'

export const networkBmcClient = (timeoutMs = bmcMsMax): BmcClient => ({
  async send(address, password, command) {
    const login = { address, password, deadline: AbortSignal.timeout(timeoutMs) }
    const session: BmcSession =
      address.protocol === 'ipmi'
        ? new (await import('./ipmi.ts')).IpmiSession(login)
        : new (await import('./redfish.ts')).RedfishSession(login)
    try {
      const state = await session.read()
      // BMCs often share a password, so a login does not show that the address still leads to the same machine.
      if (state.uuid !== (address.uuid ?? state.uuid))
        throw bmcError('JGD_BMC_CHANGED', address, 'belongs to another machine than before')
      if (command === 'netboot') await session.setNetworkBoot()
      // Some BMCs refuse to switch off a machine that is off.
      else if (command === (state.isOn ? 'off' : 'on')) await session.setPower(!state.isOn)
      return state
    } catch (error) {
      if (isJangadaError(error) && error.code.startsWith('JGD_BMC_')) throw error
      throw bmcError('JGD_BMC_REFUSED', address, `cannot be understood: ${describeError(error)}`)
    } finally {
      await session.close?.()
    }
  },
})
