/** The one definition of "this machine reboots in its turn", for upgrades and rolling reboots (`core/upgrade/turn.ts`). */

export interface PlannedReboot {
  readonly machine: string
  /** The machine's boot id before the reboot. */
  readonly bootId: string
  /** False while its upgrade or rolling reboot is paused or has failed. */
  readonly isRunning: boolean
}

/** What the records of an upgrade and of a rolling reboot have in common. */
interface Progress {
  readonly state: 'running' | 'paused' | 'failed' | 'done'
  readonly machine?: string
  readonly turn?:
    { readonly stage: 'drain' } | { readonly stage: 'reboot'; readonly bootId: string }
  readonly absent: readonly string[]
}

/** The reboot that the record's turn has asked for. It lasts until the end of the turn. */
export function plannedRebootIn(progress: Progress | undefined): PlannedReboot | undefined {
  if (progress === undefined) return undefined
  const { state, machine, turn, absent } = progress
  if (machine === undefined || turn?.stage !== 'reboot') return undefined
  // A complete upgrade continues only for absent machines.
  if (state === 'done' && !absent.includes(machine)) return undefined
  return { machine, bootId: turn.bootId, isRunning: state === 'running' || state === 'done' }
}

/** Whether the reboot is that of this machine, and the machine has not come back from it yet. */
export const isRebootPending = (
  reboot: PlannedReboot | undefined,
  machine: { readonly id: string; readonly bootId: string } | undefined,
): boolean =>
  reboot !== undefined && reboot.machine === machine?.id && reboot.bootId === machine.bootId
