/** The calls that the leader uses to upgrade a machine. */
import * as Type from 'typebox'
import { defineCall } from '../wire/calls.ts'

const digest = Type.String({ pattern: '^[0-9a-f]{64}$' })

const upgradeRequestSchema = Type.Object({
  sha256: digest,
  size: Type.Integer({ minimum: 1 }),
  /** As in the upgrade's record. */
  attempt: Type.Integer({ minimum: 0 }),
  /** Machines that may have the binary. */
  sources: Type.Array(Type.String({ pattern: '^[0-9a-f]{32}$' }), { maxItems: 16 }),
})
export type UpgradeRequest = Type.Static<typeof upgradeRequestSchema>

const upgradeResponseSchema = Type.Object({
  state: Type.Union([
    /** The machine is copying or checking the binary, or its node is about to restart. */
    Type.Literal('working'),
    /** The machine runs the release. */
    Type.Literal('done'),
    Type.Literal('failed'),
  ]),
  /** Why the upgrade failed on this machine. Empty in the other states. */
  reason: Type.String({ maxLength: 4096 }),
})
export type UpgradeResponse = Type.Static<typeof upgradeResponseSchema>

const imageRequestSchema = Type.Object({
  /** The digest of the new root image. Absent, like `imageId`, for a reboot without a new image. */
  rootImage: Type.Optional(digest),
  /** The id of the new image. */
  imageId: Type.Optional(Type.String({ pattern: '^[0-9a-f]{32}$' })),
  /** As in the upgrade's record. */
  attempt: Type.Integer({ minimum: 0 }),
  /** The machine prepares or reboots only while it has this boot id. Otherwise it only reports its state. */
  bootId: Type.String({ maxLength: 1024 }),
  action: Type.Union([Type.Literal('report'), Type.Literal('prepare'), Type.Literal('reboot')]),
})
export type ImageRequest = Type.Static<typeof imageRequestSchema>

/** No machine is expected to run this many units. */
export const reportedUnitsMax = 4096

/** Long, because a machine hashes its binary before its first response. */
const callTimeoutMs = 10_000

/** The leader repeats this call to the machine that is being upgraded, until that machine has the release. */
export const upgradeBinaryCall = defineCall({
  name: 'upgrade.machine',
  callers: 'trusted',
  request: upgradeRequestSchema,
  response: upgradeResponseSchema,
  timeoutMs: callTimeoutMs,
})

/** The same for a system image or a reboot. The response is a `MachineReport`. */
export const upgradeImageCall = defineCall({
  name: 'upgrade.image',
  callers: 'trusted',
  request: imageRequestSchema,
  response: Type.Object({
    bootId: Type.String({ maxLength: 1024 }),
    state: Type.Union([Type.Literal('working'), Type.Literal('ready'), Type.Literal('failed')]),
    reason: Type.String({ maxLength: 4096 }),
    isRebooting: Type.Optional(Type.Boolean()),
    isEngineReachable: Type.Boolean(),
    activeUnits: Type.Array(Type.String({ maxLength: 1024 }), { maxItems: reportedUnitsMax }),
  }),
  timeoutMs: callTimeoutMs,
})
