/** The status of a machine as users see it. */

export type MachineStatus = 'ready' | 'off' | 'lost' | 'left'

interface Machine {
  readonly status: 'ready' | 'lost' | 'left'
  readonly power?: { readonly state: 'draining' | 'off' | 'waking' }
}

/**
 * A record says `lost` for every machine without heartbeats, because safety must not depend on the reason. `off`: the
 * machine was switched off on purpose, and may be booting again.
 */
export const statusOf = ({ status, power }: Machine): MachineStatus =>
  status === 'lost' && power !== undefined ? 'off' : status
