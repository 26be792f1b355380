/** The status of a machine as users see it. */

export type MachineStatus = 'ready' | 'off' | 'lost' | 'left'

interface Machine {
  readonly status: 'ready' | 'lost' | 'left'
  readonly power?: { readonly state: 'draining' | 'off' | 'waking' }
}

/**
 * A machine's record says `lost` whenever its heartbeats have stopped, because safety must not depend on the reason.
 * This function returns `off` instead if the machine was switched off on purpose, including while it is being woken.
 */
export const statusOf = ({ status, power }: Machine): MachineStatus =>
  status === 'lost' && power !== undefined ? 'off' : status

/** The maximum number of conditions of one machine. Limits how much an agent can make the leader write. */
export const conditionsMax = 16

export const conditionOf = <Condition extends { readonly type: string }>(
  machine: { readonly conditions?: readonly Condition[] } | undefined,
  type: string,
): Condition | undefined => machine?.conditions?.find((each) => each.type === type)

/**
 * The time limit for a reboot. It is generous because a server's memory test can take minutes, and UEFI can spend five
 * minutes trying to boot over the network.
 */
export const rebootMsMax = 15 * 60_000
