/**
 * Decides from a unit state whether a container serves. The three checks differ in what they require:
 *
 * | check                 | a container that runs                                       | good health         |
 * |-----------------------|-------------------------------------------------------------|---------------------|
 * | `healthAllowsTraffic` | not checked                                                 | required            |
 * | `hasHealthyContainer` | required; assumed if the engine is silent or during a pull  | required            |
 * | `hasActiveContainer`  | `active`, even `active (exited)`, or waiting for its update | only in the overlay |
 */

/** The fields of a unit state that the checks read. */
interface ReportedState {
  readonly active: string
  readonly sub: string
  readonly containerId: string
  readonly health?: string
  readonly isNotReady?: true
  readonly oldContainerServes?: true
  readonly addresses?: readonly { readonly isReady: boolean }[]
}

/** Whether a container with this unit state is allowed to get traffic, provided that it runs. */
export const healthAllowsTraffic = ({
  health = 'healthy',
  isNotReady,
}: Pick<ReportedState, 'health' | 'isNotReady'>): boolean =>
  health === 'healthy' && isNotReady !== true

/**
 * Whether a container of the unit runs, and has passed its health check or has none. The container may have been
 * created from an earlier unit file.
 */
export function hasHealthyContainer(state: ReportedState): boolean {
  const { addresses, oldContainerServes, active, sub, containerId } = state
  if (addresses !== undefined) return addresses.some(({ isReady }) => isReady)
  // In these sub states, `containerId` refers to a container that has exited.
  const isRunning =
    ['active', 'activating', 'unknown'].includes(active) &&
    !['exited', 'auto-restart', 'image-pull-backoff'].includes(sub) &&
    containerId !== ''
  return oldContainerServes ?? (isRunning && healthAllowsTraffic(state))
}

/**
 * A container in the overlay gets traffic only when it is ready. During an update, the serving container may be the old
 * one.
 */
export function hasActiveContainer(state: ReportedState): boolean {
  const { addresses, oldContainerServes, active, sub, containerId } = state
  if (addresses !== undefined) return addresses.some(({ isReady }) => isReady)
  return oldContainerServes ?? (active === 'active' || (sub === 'waiting' && containerId !== ''))
}
