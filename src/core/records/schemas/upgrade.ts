/** The schemas of the records of upgrades. Fields may be added, but their meaning never changes. */
import * as Type from 'typebox'
import { architectures } from '../../../base/machines/architecture.ts'
import { count, digest, hexId, text, timeMs, version } from '../fields.ts'

const binarySchema = Type.Object({
  architecture: Type.Enum(architectures),
  sha256: digest,
  size: count,
  version: text,
  featureLevel: count,
})
export type Binary = Type.Static<typeof binarySchema>

/**
 * `/jangada/binaries/stored`: the `jangada` binaries that all boot nodes keep, so that they can boot machines of another
 * architecture. Only a mixed cluster has this record.
 */
export const storedBinariesSchema = Type.Object({
  v: version,
  /** At most three versions (`binariesToStore`). */
  binaries: Type.Array(binarySchema, { maxItems: 16 }),
})
export type StoredBinariesRecord = Type.Static<typeof storedBinariesSchema>

const releaseSchema = Type.Object({
  /** The digest of the first of `binaries`, or of the root image in a system image. */
  sha256: digest,
  /** The id of a system image, which covers all its parts. Absent for a binary. */
  imageId: Type.Optional(hexId),
  version: text,
  /** The highest feature level that the binary supports. 0 for a system image. */
  featureLevel: count,
  /** One for each architecture. Absent for a system image. */
  binaries: Type.Optional(Type.Array(binarySchema, { maxItems: 8 })),
})
export type Release = Type.Static<typeof releaseSchema>

/** The maximum number of units that an upgrade waits for after rebooting a machine. */
export const awaitedUnitsMax = 256

/** The progress of the machine whose turn it is to reboot (`core/upgrade/turn.ts`). */
const turnSchema = Type.Union([
  /** The machine prepares its disk, and its units move away. */
  Type.Object({ stage: Type.Literal('drain') }),
  Type.Object({
    stage: Type.Literal('reboot'),
    /** The boot id before the reboot. The machine reboots only while it has this id, so it reboots only once. */
    bootId: text,
    /** The units that were active on the machine, and could not move. The upgrade waits until they are active again. */
    units: Type.Array(text, { maxItems: awaitedUnitsMax }),
    /**
     * An operator has chosen another image during the reboot, so the machine might come back without the newly chosen
     * image.
     */
    hasNewTarget: Type.Optional(Type.Literal(true)),
  }),
])
export type Turn = Type.Static<typeof turnSchema>

const machineIds = Type.Array(hexId, { maxItems: 4096 })

/** `/jangada/upgrade/NAME`: the most recent upgrade of the binary, or of one image (`core/upgrade/upgrades.ts`). */
export const upgradeSchema = Type.Object({
  v: version,
  /** The name of the system image that the upgrade replaces. Absent for an upgrade of the binary. */
  image: Type.Optional(text),
  /** The release that all machines get. */
  to: releaseSchema,
  /** The previous release. `jangada cluster upgrade back` swaps `from` and `to`. */
  from: releaseSchema,
  /** The upgrade is a rollback to the previous release. */
  isBack: Type.Optional(Type.Literal(true)),
  state: Type.Union([
    Type.Literal('running'),
    /** Paused by an operator. */
    Type.Literal('paused'),
    /** A machine could not be upgraded. No other machine is touched until an operator continues. */
    Type.Literal('failed'),
    Type.Literal('done'),
  ]),
  /** Why the upgrade waits or has failed; empty while it makes progress. */
  reason: text,
  /** The machine that is being upgraded now. */
  machine: Type.Optional(hexId),
  /** Set only for image upgrades, until `machine` works with the new image. */
  turn: Type.Optional(turnSchema),
  /** The units that were healthy on `machine` before its reboot. The next turn begins when they are healthy again. */
  units: Type.Optional(Type.Array(text, { maxItems: awaitedUnitsMax })),
  /** Incremented when an operator continues the upgrade. A failed machine retries only when it sees a higher number. */
  attempt: count,
  /** Machines that were lost when an operator last continued the upgrade. They get the release when they come back. */
  absent: machineIds,
  /** An upgrade of something else has followed. This one continues only for `absent`, and is never `running`. */
  isEarlier: Type.Optional(Type.Literal(true)),
  /** The machine to which the operator uploaded the release. */
  source: hexId,
  /** The pause between the upgrades of two machines, so that problems with the new release can show up. */
  intervalMs: count,
  /**
   * The end of the rollback window. Until then the feature level is not raised, so that the machines can return to
   * the previous release. Absent until the upgrade is complete. An image upgrade inherits this time from the previous
   * upgrade.
   */
  backUntilMs: Type.Optional(timeMs),
  startedMs: timeMs,
})
export type UpgradeRecord = Type.Static<typeof upgradeSchema>

/** `/jangada/upgraded/MACHINE`: the release that an upgrade has installed on the machine. */
export const upgradedSchema = Type.Object({
  v: version,
  machine: hexId,
  sha256: digest,
  /** The machine's boot id at the time. */
  bootId: Type.Optional(text),
  atMs: timeMs,
})
export type UpgradedRecord = Type.Static<typeof upgradedSchema>

/**
 * `/jangada/reboot/current`: the most recent rolling reboot (`core/upgrade/reboot.ts`). It has a record of its own, so
 * that the last upgrade can still be rolled back.
 */
export const rebootSchema = Type.Object({
  v: version,
  state: Type.Enum(['running', 'failed', 'done']),
  /** No further turn begins. The state is `done` when the leader has ended its drain. */
  isCancelled: Type.Optional(Type.Literal(true)),
  /** Why the reboot waits or has failed; empty while it makes progress. */
  reason: text,
  /** Each requested machine is in one of these three lists. It is waiting until its turn is complete. */
  waiting: machineIds,
  rebooted: machineIds,
  skipped: Type.Array(Type.Object({ id: hexId, reason: text }), { maxItems: 4096 }),
  /** The machine whose turn it is. It stays after `turn`, until its units and copies are healthy. */
  machine: Type.Optional(hexId),
  turn: Type.Optional(turnSchema),
  /** The units that were healthy on `machine` when its turn began. */
  units: Type.Array(text, { maxItems: awaitedUnitsMax }),
  /** An operator has resumed this turn's drain, so units that no other machine can run now stop for the reboot. */
  mayStopUnits: Type.Optional(Type.Literal(true)),
  /** The ids of its sets whose copies were current then. */
  sets: Type.Array(text, { maxItems: awaitedUnitsMax }),
  /** Rises with each request of an operator, also from one reboot to the next. */
  attempt: count,
  /** The machines that were lost at that request. The reboot does not wait for them. */
  absent: machineIds,
  startedMs: timeMs,
})
export type RebootRecord = Type.Static<typeof rebootSchema>
