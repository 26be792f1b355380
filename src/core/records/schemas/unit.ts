/** The records of units, and of their placements, volumes, states and crashes. */
import * as Type from 'typebox'
import { architectures } from '../../../base/machines/architecture.ts'
import { anonymousVolumePathsMax } from '../../../base/units/engine-facts.ts'
import { startFaults } from '../../../base/units/run.ts'
import { labelRulesCharactersMax } from '../../../base/units/volume-policy.ts'
import { callerPermissionsSchema } from './autoscale.ts'
import { count, hexId, registryDigest, text, timeMs, unitText, version } from '../fields.ts'
import { containerAddressesSchema } from './overlay.ts'
import { exitSchema, oldRunSchema, runSchema } from './run.ts'

/** The final state of a unit: `Restart=` does not start it again, only an operator can. */
const finalStateSchema = Type.Object({
  exit: exitSchema,
  /** The exit as a sentence. */
  message: text,
  atMs: timeMs,
})
export type FinalStateRecord = Type.Static<typeof finalStateSchema>

/** Why a unit must not start yet. `awaited` is the unit that does not meet its condition. */
const holdSchema = Type.Object({ awaited: Type.Optional(text), message: text })
export type Hold = Type.Static<typeof holdSchema>

/** A revision, and the rights with which a unit runs it. */
export const versionSchema = Type.Object({
  /** The `id` of a revision of the unit's service. */
  revision: text,
  /**
   * The caller who submitted the file was allowed to submit host units, which systemd runs on the host. A container
   * unit then runs as a host unit on a machine where a timer, path or socket activates it.
   */
  mayRunOnHost: Type.Optional(Type.Literal(true)),
  /**
   * The caller who created the unit, or the submitter of its stored file, was not allowed to submit privileged units.
   * The agent then refuses privileged volumes and networks, and images that are named by their id.
   */
  isUnprivileged: Type.Optional(Type.Literal(true)),
  /**
   * The permissions of the caller who submitted the file; absent if that caller had all permissions. Instances and jobs
   * that are made from the file are limited to these permissions. An instance does not have this field.
   */
  submitter: Type.Optional(callerPermissionsSchema),
})
export type Version = Type.Static<typeof versionSchema>

/** Everything that decides which container a unit runs. */
const pointerSchema = Type.Object({
  ...versionSchema.properties,
  /** Identifies the container: the hash of the file, or a hash of `revision`, `restart` and `secrets`. */
  hash: text,
  /** The number of restart requests that the container includes. */
  restart: Type.Optional(count),
  /** By name: the `restartVersion` of each secret that the container includes. */
  secrets: Type.Optional(Type.Record(Type.String(), timeMs)),
})
export type Pointer = Type.Static<typeof pointerSchema>

/** The pointer has moved, and the new container has not proved itself yet. */
const turnSchema = Type.Object({
  /** The revision that the unit had before. Absent for a new unit. */
  from: Type.Optional(text),
  /** The old container was serving, so even an exit with 0 is a failure. */
  mustRun: Type.Optional(Type.Literal(true)),
  /** The container is healthy, but fails more requests than the old version. This stands until the unit is started again. */
  failure: Type.Optional(text),
  /** A secret has changed during the turn, or a dependency was down, so a failure may not be the fault of the file. */
  hasOtherCause: Type.Optional(Type.Literal(true)),
  /** The old container was ready and had no volume, so the scheduler may move the unit to spread its service. */
  mayMove: Type.Optional(Type.Literal(true)),
  /** Another replica has proved this version, so the next unit and the old container wait only for the health check. */
  skipsDelay: Type.Optional(Type.Literal(true)),
  /** The next unit gets its turn when the new container has been ready for this long. */
  delayMs: timeMs,
  /** The update of the unit has succeeded when the new container has been ready for this long. */
  monitorMs: timeMs,
  /** Only for a global unit: the machines whose turn it is. Absent means all. */
  machines: Type.Optional(Type.Array(hexId)),
})
export type Turn = Type.Static<typeof turnSchema>

/** `/jangada/units/NAME`. `docs/explanation/services.md` describes the model. */
export const unitSchema = Type.Object({
  v: version,
  name: text,
  ...pointerSchema.properties,
  /** Absent only for an instance of a job, which has `file` instead: no two rows of a job have the same file. */
  revision: Type.Optional(text),
  file: Type.Optional(unitText),
  desired: Type.Union([Type.Literal('inactive'), Type.Literal('loaded'), Type.Literal('launched')]),
  /** Replaces the grace period of the unit's containers for one stop or restart. */
  stopGraceMs: Type.Optional(count),
  submittedMs: timeMs,
  /** The version that a client has asked for. The unit gets it in its turn. Never set for a unit of a project. */
  next: Type.Optional(versionSchema),
  /** Counts the restarts that clients have requested for this unit alone. */
  restartRequests: Type.Optional(count),
  /** Counts the starts that clients have requested while the unit failed to start. Each one ends the machine's back-off. */
  retries: Type.Optional(count),
  turn: Type.Optional(turnSchema),
  /** Only for a global unit: the machines that wait for their turn, with the pointers that they keep until then. */
  behind: Type.Optional(
    Type.Array(Type.Object({ ...pointerSchema.properties, machines: Type.Array(hexId) })),
  ),
  /** The architectures that the images of `revision` or `file` support. The leader adds them in a cluster that has several. */
  imageArchitectures: Type.Optional(Type.Array(Type.Enum(architectures))),
  hold: Type.Optional(holdSchema),
  /**
   * The final state, and the machine where the unit ended. Deleted when `desired` or the pointer changes. Never present
   * for a global unit, because it ends on each machine separately.
   */
  ended: Type.Optional(Type.Object({ ...finalStateSchema.properties, machine: hexId })),
  /** Only for an instance of a job: the machines that the job excludes. They affect only new placements. */
  excludedMachines: Type.Optional(Type.Array(hexId)),
  /** Only for an instance of a job: the machine of the previous attempt. The scheduler prefers all other machines. */
  failedOn: Type.Optional(hexId),
})
export type StoredUnit = Type.Static<typeof unitSchema>
/** A unit with the file of its revision. `node/cluster-state/units.ts` reads it. */
export type UnitRecord = StoredUnit & { readonly file: string }
export type DesiredState = UnitRecord['desired']

/** The resources that a unit reserves; see `base/units/resources.ts`. */
const needs = Type.Object({
  memoryBytes: Type.Number({ minimum: 0 }),
  nanoCpus: Type.Number({ minimum: 0 }),
  ports: Type.Array(Type.Object({ port: text, ip: text }), { maxItems: 65_536 }),
})

const labelText = Type.String({ maxLength: labelRulesCharactersMax })
/** See `LabelRequirement`. */
const labelRequirementFields = {
  key: labelText,
  values: Type.Array(labelText),
  isExcluded: Type.Optional(Type.Literal(true)),
}

/**
 * `/jangada/placements/MACHINE/UNIT`: assigns the unit to the machine. The generation of a placement is the
 * create revision of its key. It grows with every placement, needs no counter, and is unique.
 */
export const placementSchema = Type.Object({
  v: version,
  unit: text,
  machine: hexId,
  desired: Type.Union([Type.Literal('loaded'), Type.Literal('launched')]),
  /** The hash of the unit that was placed. */
  hash: text,
  placedMs: timeMs,
  /**
   * The revision at which a user last started or stopped the unit. Absent if nobody has since the unit was
   * placed, or if the unit had ended before its stop.
   */
  desiredRevision: Type.Optional(count),
  /** A copy of the unit's `stopGraceMs`. */
  stopGraceMs: Type.Optional(count),
  /** A copy of the unit's `retries`. */
  retries: Type.Optional(count),
  /** A copy of the unit's `hold`. */
  hold: Type.Optional(holdSchema),
  /** The unit should move away once a replacement runs. If none is found by `untilMs`, the unit stays. */
  moving: Type.Optional(Type.Object({ untilMs: timeMs })),
  /**
   * The file with `hash` must run on another machine. The agent keeps the old container, and starts no new one.
   * `needs` and `restrictedLabels` are those of the old file.
   */
  displaced: Type.Optional(Type.Literal(true)),
  /** See `restrictedLabelsOf`. Absent if the file names no restricted label. */
  restrictedLabels: Type.Optional(Type.Array(Type.Object(labelRequirementFields))),
  /** Present when the unit must never run on two machines at once (`Fencing=stop`). */
  fence: Type.Optional(
    Type.Object({
      /** See `FencingTimes`. */
      timeoutMs: count,
      graceMs: count,
      /**
       * The unit must stop on this machine permanently. The placement is deleted when the agent reports the
       * stop.
       */
      leaving: Type.Optional(Type.Literal(true)),
      /**
       * While the unit was placed here, its file was changed to `Fencing=stop` or to shorter times. The fencer
       * applies the change only after the agent has reported on the new unit file.
       */
      changed: Type.Optional(Type.Literal(true)),
    }),
  ),
  /**
   * The resources that the unit still holds on the machine after this placement ends, until its container is
   * gone. Absent if it holds none.
   */
  needs: Type.Optional(needs),
  /**
   * The unit has ended permanently. The agent does not start it, even if the ended container no longer exists.
   */
  ended: Type.Optional(finalStateSchema),
})
export type PlacementRecord = Type.Static<typeof placementSchema>

/**
 * `/jangada/leaving/MACHINE/UNIT`: the unit is no longer placed on this machine, but still holds capacity
 * there until the agent reports that its containers are gone. Written in the transaction that deletes the
 * placement.
 */
export const leavingSchema = Type.Object({
  v: version,
  unit: text,
  machine: hexId,
  needs,
  sinceMs: timeMs,
})
export type LeavingRecord = Type.Static<typeof leavingSchema>

/** No unit is expected to have more writable host paths. Beyond this limit, the oldest are dropped. */
export const volumePathsMax = 64

const labelRuleSchema = Type.Object({
  /** The service whose file has, or last had, the rule. */
  service: text,
  ...labelRequirementFields,
})
export type LabelRule = Type.Static<typeof labelRuleSchema>

/**
 * `/jangada/volumes/MACHINE/NAME`: the volume exists on this machine, because a unit that uses it was placed
 * there. Units that use the volume are placed on no other machine. The record is written in the transaction
 * that places the unit, or that renames a service with host paths. Only a move of the volume and `jangada volume forget` delete it.
 */
export const volumeSchema = Type.Object({
  v: version,
  name: text,
  machine: hexId,
  driver: text,
  /** The first unit with this volume that was placed on the machine. */
  unit: text,
  sinceMs: timeMs,
  /**
   * What the machine's agent has last seen. Absent until the engine has created the volume, and for machines without a
   * disk. Only a volume without a state may be created.
   */
  state: Type.Optional(Type.Union([Type.Literal('present'), Type.Literal('missing')])),
  /** Only for `UNIT:paths`: the host paths that have existed. Only other paths may be created. */
  paths: Type.Optional(Type.Array(text, { maxItems: volumePathsMax })),
  /** See `core/volumes/label-rules.ts`. Absent if there are none. */
  labelRules: Type.Optional(Type.Array(labelRuleSchema)),
  /** The id of the one operation that works on the volume. */
  operation: Type.Optional(text),
  /** The operation needs the volume for itself, so no unit that uses it is placed. */
  isLocked: Type.Optional(Type.Literal(true)),
})
export type VolumeRecord = Type.Static<typeof volumeSchema>

/** `/jangada/states/MACHINE/UNIT`: the last unit state that the machine's agent reported. */
export const unitStateSchema = Type.Object({
  v: version,
  unit: text,
  machine: hexId,
  generation: count,
  hash: text,
  /** The newest run, which has the file with `hash`. */
  run: runSchema,
  /** Grows from one run of this unit on this machine to the next. */
  runId: count,
  /** When the run entered its state. */
  sinceMs: timeMs,
  /** Only for a run that has ended: the `launchRevisionOf` its placement. A later launch does not inherit this end. */
  launchRevision: Type.Optional(count),
  /** Only with a `startFaultOf`: the `retries` of the placement. */
  retries: Type.Optional(count),
  oldRun: Type.Optional(oldRunSchema),
  /** The file is no longer in the store, or the machine cannot use it. A container that runs already keeps running. */
  fileError: Type.Optional(Type.Enum(['not-found', 'error'])),
  /** Only for display: the sub state that systemd has given a host unit. */
  systemdSub: Type.Optional(text),
  /** The machine's systemd runs the unit. */
  isHostUnit: Type.Optional(Type.Literal(true)),
  /** The container of `run`; empty if it has none. For a host unit, this is systemd's invocation id. */
  containerId: text,
  /** The image of that container, or else that of `oldRun`. */
  image: text,
  /** The id of the image. */
  imageDigest: text,
  /** The image's digest in its registry. Only for a unit whose revision can record it. */
  registryDigest: Type.Optional(registryDigest),
  restarts: count,
  /** When the last of these restarts began. */
  restartedMs: Type.Optional(timeMs),
  /** For the node's next process; see `UnitHistory`. Absent until a second attempt to run, or an end that removes the container. */
  backoff: Type.Optional(Type.Object({ shortRuns: count, failures: count, unhealthyRuns: count })),
  /** Only for display: why the unit is not running or not healthy. May be empty. */
  message: text,
  /** The running container has a volume. The unit's file does not show a volume that the image declares. */
  hasVolume: Type.Optional(Type.Literal(true)),
  /** The paths at which the container has volumes without a name. They stay while the unit has no container. */
  anonymousVolumePaths: Type.Optional(Type.Array(text, { maxItems: anonymousVolumePathsMax })),
  /** The last run ended with an OOM kill. Stays set after the unit has restarted. */
  outOfMemory: Type.Optional(Type.Literal(true)),
  /**
   * The unit has failed so often in a row that another machine should try it. `run`: its container failed.
   * `image`: its image could not be pulled.
   */
  crashLoop: Type.Optional(Type.Union([Type.Literal('run'), Type.Literal('image')])),
  /**
   * The placement of this generation is being removed (`fence.leaving`). None of the unit's containers runs here any
   * more, and none will start.
   */
  released: Type.Optional(Type.Literal(true)),
  /**
   * The old container is still running, and the machine has repeatedly failed to fetch the image or files for the new
   * one.
   */
  updateFault: Type.Optional(Type.Enum(startFaults)),
  /** Absent unless a container of the unit runs in the overlay. */
  addresses: Type.Optional(containerAddressesSchema),
  /** The id of the boot during which the unit got its `addresses` or its `backoff`, or became `active (exited)`. */
  bootId: Type.Optional(text),
  /** The container has ended, and `Restart=` does not start it again. The leader must record that. */
  final: Type.Optional(Type.Literal(true)),
})
export type UnitStateRecord = Type.Static<typeof unitStateSchema>

/**
 * `/jangada/crashes/NAME`: the machines where a unit was recently in a crash loop, and the time of the next
 * try.
 */
export const crashSchema = Type.Object({
  v: version,
  unit: text,
  /** The hash of the unit that failed. The record does not apply to a unit with another hash. */
  hash: text,
  /** Oldest first; at most one for each placement. */
  failures: Type.Array(Type.Object({ machine: hexId, atMs: timeMs }), { maxItems: 64 }),
  /** The unit is not placed again before this time. */
  untilMs: timeMs,
  /** The unit is not started again until an operator starts it. */
  startLimitHit: Type.Boolean(),
  /** The last failure was the machine's fault, and says nothing about the file. */
  isMachineFault: Type.Optional(Type.Literal(true)),
  /** The message from the last machine that tried the unit. */
  message: text,
})
export type CrashRecord = Type.Static<typeof crashSchema>
