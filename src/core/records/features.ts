/**
 * Feature levels limit which commands and records may be written while members of the previous release still
 * run. The level of the cluster is the setting `featureLevel`. The leader raises it when the binary of every member
 * supports the next level, and never lowers it. Until then, no command or record of the next level is written.
 */
import type { Command } from '../store/types.ts'

/** The highest level that this binary supports. Raise it in each release that adds to the lists below. */
export const binaryFeatureLevel = 5

/** The level of a member or machine that reports none. The first release did not report its level. */
export const firstFeatureLevel = 1

/** The level that introduced each feature. The level of a feature never changes. */
export const features = {
  /** `/jangada/voting/MACHINE`: whether an operator wants a machine to be a voter. */
  votingPreferences: 2,
  /** The setting `disklessVoters`. */
  disklessVoters: 2,
  /** Unit files with a `[Container]` section, or with keys of `[X-Fleet]` that fleet does not know. */
  jangadaUnitKeys: 3,
  /** `/jangada/labels/MACHINE`: labels of a machine that has not registered yet. */
  labelsBeforeRegistration: 3,
  /** The field `drain` of a machine. */
  drain: 3,
  /** Unit file keys that handle failures and exits: `failureKeys` in `core/units/sections/keys.ts`. */
  failureKeys: 4,
  /** The status `left` of a machine. */
  leave: 4,
  /** `/jangada/leaving/MACHINE/UNIT`: the capacity that a unit still holds until its container is gone. */
  leaving: 4,
  /** The field `moving` of a placement. */
  moving: 4,
  /** `/jangada/volumes/MACHINE/NAME`. */
  volumes: 4,
  /** Commands in unit files that pass a dollar sign or a semicolon to the container's shell. */
  shellText: 5,
  /** `/jangada/trust/registries/REGISTRY`, and `registry.open` between machines. */
  registries: 5,
  /** Unit files that earlier releases would refuse: see `requireFeature` in `core/units/syntax/diagnostics.ts`. */
  fleetUnits: 5,
  /** `/jangada/trust/secrets/NAME`, `--secret` in unit files, and `secret.open` between machines. */
  secrets: 5,
  /** Rotation of the CA. */
  caRotation: 5,
  /** `/jangada/users/NAME`, and the certificates of users. */
  users: 5,
  /** `/jangada/subnets/SUBNET`. Earlier releases would ignore these settings when serving DHCP. */
  subnets: 5,
  /** `/jangada/profiles/NAME`. Earlier releases would boot all machines in the same way. */
  profiles: 5,
  /** The field `image` of an upgrade. Earlier releases would mistake the image for a binary. */
  imageUpgrades: 5,
  /**
   * `/jangada/projects/NAME`, blobs, and the related unit file settings: groups, networks, the overlay and start
   * conditions.
   */
  projects: 5,
  /** `ExcludeMachineID=` and `ExcludeMetadata=` in unit files. */
  exclusions: 5,
  /**
   * The environment variables, user, working directory and `isDetached` of `agent.exec`. An agent of an earlier release
   * would ignore them.
   */
  execSettings: 5,
  /** The setting `etcd`, and `lease.timeToLive` between machines. */
  etcd: 5,
  /**
   * The field `ended` of units and placements: the unit has ended permanently. An older node would not delete the field
   * when an operator starts the unit again. So the field is written only while all ready machines, including workers,
   * support this level.
   */
  ended: 5,
  /** `/jangada/autoscalers/TEMPLATE`, and the field `submitter` of a template. */
  autoscalers: 5,
  /** Units that the systemd of a machine runs, and `RunAs=`. */
  hostUnits: 5,
  /**
   * `/jangada/alerts/RULE/SUBJECT`, the timers of alerts, and the alert receivers. A leader of an earlier release would
   * never resolve an alert.
   */
  alerts: 5,
  /** `/jangada/jobs/NAME`, and the section `[X-JobInstance]` in unit files. */
  jobs: 5,
  /** The field `power` of a machine. A leader of an earlier release would place units on a machine that shuts down. */
  power: 5,
  /** `/jangada/schedules/NAME`. A leader of an earlier release would never start their jobs. */
  schedules: 5,
  /** `/jangada/unit-revisions/NAME/NUMBER`. Earlier releases would not delete them with their unit. */
  unitRevisions: 5,
  /** The field `stopGraceMs` of units and placements. */
  stopGrace: 5,
} as const
export type Feature = keyof typeof features

/** The lowest level at which each command may enter the log. */
export const commandLevels: Readonly<Record<Command['kind'], number>> = {
  transaction: 1,
  leaseGrant: 1,
  leaseRevoke: 1,
  compact: 1,
}

/** The highest level that a cluster with these members may have; the first level when `levels` is empty. */
export const levelOfMembers = (levels: readonly (number | undefined)[]): number =>
  levels.length === 0
    ? firstFeatureLevel
    : Math.min(...levels.map((level) => level ?? firstFeatureLevel))

/** Whether the machine's release can run the instances of jobs, and store their results. */
export const supportsJobs = (machine: { readonly featureLevel?: number }): boolean =>
  (machine.featureLevel ?? firstFeatureLevel) >= features.jobs
