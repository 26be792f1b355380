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
