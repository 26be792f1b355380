/**
 * A host unit runs under the machine's systemd, not in a container. These types describe what the agent
 * records about each host unit, and what systemd reports.
 */
import type { UnitName } from '../ids.ts'
import type { FencingTimes } from './fencing-times.ts'

/** The agent's record of an installed unit. It lasts as long as the unit's file: until the machine restarts. */
export interface HostUnitOwner {
  readonly clusterId: string
  /** The hash of the submitted file. Empty while the unit is being installed or removed. */
  readonly hash: string
  /** The sorted dependencies that systemd enforces through the installed unit file. The agent enforces the others. */
  readonly systemdRequires: readonly string[]
  /**
   * Only with `Fencing=stop`. `id` has 64 hex digits, like a container id, so that the fencer process finds it in a
   * cgroup's name.
   */
  readonly fence?: FencingTimes & { readonly id: string }
  /** Set when the agent starts the unit, and cleared when the agent stops it. */
  readonly start?: HostUnitStart
}

export interface HostUnitStart {
  /** The generation of the placement. */
  readonly generation: number
  /** The revision at which a user launched the unit. 0 if it was started only because another unit requires it. */
  readonly launchRevision: number
  /** The agent has begun to stop this run, so its end is no result. */
  readonly isStopping?: true
  /** The value of `lastRunUs` before the start. If `lastRunUs` has changed since then, the unit has run. */
  readonly previousRunUs: number
}

/** A unit's properties, as systemd reports them. Source: org.freedesktop.systemd1(5). */
export interface HostUnitStatus {
  /** Why systemd cannot load the file. Undefined when it is loaded. */
  readonly loadError: string | undefined
  readonly active: 'active' | 'activating' | 'deactivating' | 'inactive' | 'failed'
  readonly sub: string
  /** systemd has a start or a stop of the unit in its queue. */
  readonly hasJob: boolean
  /** `success`, or how the last run failed: `exit-code`, `signal`, `timeout`, `start-limit-hit`, … */
  readonly result: string
  /** In hex. Empty before the first run. */
  readonly invocationId: string
  /** When the unit last left the state `inactive`, in µs on the machine's monotonic clock. 0: never. */
  readonly lastRunUs: number
  /** The number of restarts by `Restart=`. */
  readonly restarts: number
  /** Undefined unless the main process of the last run has exited by itself. */
  readonly exitCode: number | undefined
  /** The last start was skipped because of a `Condition…=`. */
  readonly isConditionUnmet: boolean
}

export interface InstalledHostUnit {
  readonly name: UnitName
  readonly owner: HostUnitOwner
  /** Undefined while systemd does not answer. */
  readonly status: HostUnitStatus | undefined
}

/** A container label. Its value is the name of the host unit that created the container. */
export const hostUnitLabel = 'jangada.host-unit'

/** The slice of a unit with `Fencing=stop`, which is also the parent cgroup of its containers. */
export const fenceSliceOf = (fenceId: string): string => `jangada-${fenceId}.slice`
