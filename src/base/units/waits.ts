/** Why a run waits, and the sentences that say so. */
import type { WaitReason } from './run.ts'

export interface Wait {
  readonly reason: WaitReason
  /** See `Run`. */
  readonly awaited?: string
  readonly message: string
}

export const missingServiceWait = (service: string): Wait => ({
  reason: 'missing-service',
  message: `needs ${service} on this machine: load it, and place both together with MachineOf=`,
})

export const containerServiceWait = (service: string): Wait => ({
  reason: 'missing-service',
  message: `cannot activate the container unit ${service}: add RunAs=host to it`,
})

export const stoppedDependencyWait = (unit: string): Wait => ({
  reason: 'stopped-dependency',
  message: `needs ${unit}, which was stopped: start that unit`,
})

export const absentDependencyWait = (unit: string): Wait => ({
  reason: 'dependency',
  message: `needs ${unit}, which is not launched on this machine`,
})

export const requirementWait = (unit: string): Wait => ({
  reason: 'dependency',
  message: `waits for ${unit}`,
})

export const orderWait = (unit: string): Wait => ({
  reason: 'dependency',
  message: `starts after ${unit}`,
})

const goals = {
  started: 'has started',
  healthy: 'is healthy',
  completed: 'has completed successfully',
} as const

/** The wait for a condition of `DependsOn=`. With an `obstacle`, the condition cannot be met without a user. */
export function conditionWait(
  awaited: string,
  condition: keyof typeof goals,
  obstacle?: 'ended' | 'no-health-check',
): Wait {
  const obstacles = {
    ended: `, but that unit has ended. Next: run "jangada start ${awaited}"`,
    'no-health-check': ', but that unit has no health check',
  }
  const message = `waits until ${awaited} ${goals[condition]}${obstacle ? obstacles[obstacle] : ''}`
  return { reason: 'dependency', awaited, message }
}

export const engineWait: Wait = { reason: 'engine', message: 'waits for the container engine' }

export const missingVolumeMessage = (volume: string, machine: string): string =>
  `volume ${volume} is missing on ${machine}: it was removed, or the container engine has started without its disk. ` +
  `Next: mount the disk and restart the engine, or get the data back from a standby ("jangada volume failover"), a backup ("jangada backup restore") or an export. To start with an empty volume: ` +
  `jangada volume forget ${volume} --machine ${machine}`

export const missingPathMessage = (volume: string, machine: string, path: string): string =>
  `volume ${volume} is missing on ${machine}: ${path} was removed, or its disk is not mounted. ` +
  `Next: restore it. To start with an empty directory: jangada volume forget ${volume} --machine ${machine}`

export const otherVolumeOptionsMessage = (volume: string, machine: string): string =>
  `volume ${volume} exists on ${machine} with other driver options, which the engine cannot change. Next: ` +
  'write the earlier options, or give the volume a new name'

export const noPoolMessage = (volume: string, cause: string): string =>
  `volume ${volume} needs the pool: ${cause}`

export const lockedVolumeMessage = (volume: string): string =>
  `it waits while its volume ${volume} is copied`

export const poolingMessage = (volume: string): string =>
  `it waits until volume ${volume} is in the pool`

export const poolingFailedMessage = (
  volume: string,
  { message, hint = 'remove the cause' }: { readonly message: string; readonly hint?: string },
): string =>
  `volume ${volume} cannot enter the pool: ${message}. Next: ${hint}. To run without copies, roll back`
