/** The records of the cluster as a whole: its members, its settings and the store's quota. */
import * as Type from 'typebox'
import { count, hexId, text, timeMs, version } from '../fields.ts'
import type { MachineRecord } from './machine.ts'

/** `/jangada/members/MEMBER`: the machine and the log directory of a Raft member id. */
export const memberSchema = Type.Object({
  v: version,
  memberId: Type.Integer({ minimum: 1 }),
  machineId: hexId,
  /** The host and peer port of the member when it was added. The current host is in the machine's own record. */
  address: text,
  /** A random value that was created together with the log directory. */
  incarnation: text,
  addedMs: timeMs,
})
export type MemberRecord = Type.Static<typeof memberSchema>

/**
 * The current `HOST:PORT` of a member's peer port. `machine` is undefined before the machine has registered.
 */
export const peerAddressOf = (
  { address }: Pick<MemberRecord, 'address'>,
  machine: Pick<MachineRecord, 'address'> | undefined,
): string =>
  machine === undefined ? address : machine.address + address.slice(address.lastIndexOf(':'))

/**
 * `/jangada/voting/MACHINE`: whether an operator wants the machine to be a voter. Without a record the
 * cluster decides.
 */
export const votingSchema = Type.Object({
  v: version,
  machineId: hexId,
  preference: Type.Union([Type.Literal('voter'), Type.Literal('worker')]),
  setMs: timeMs,
})
export type VotingRecord = Type.Static<typeof votingSchema>

/** In characters. The longest value is a certificate. */
export const settingValueMax = 4096

/** `/jangada/settings/cluster`. */
export const clusterSettingsSchema = Type.Object({
  v: version,
  clusterId: hexId,
  createdMs: timeMs,
  featureLevel: count,
  /** The desired number of voters. There are fewer if there are not enough machines. */
  voters: Type.Union([Type.Literal(1), Type.Literal(3), Type.Literal(5), Type.Literal(7)]),
  /**
   * Machines without a disk may be voters too. When a majority of the voters has no disk and restarts at the
   * same time, the store is lost.
   */
  disklessVoters: Type.Optional(Type.Boolean()),
  /** The admission policy for netbooted machines, which join with a boot nonce; see `decideAdmission`. */
  admission: Type.Union([Type.Literal('sticky'), Type.Literal('approve'), Type.Literal('auto')]),
  /**
   * The nodes that boot other machines. `linked`: only nodes with the option `--link`. `all`, the default: those nodes,
   * and also netbooted machines that have their state on a disk.
   */
  bootNodes: Type.Optional(Type.Union([Type.Literal('all'), Type.Literal('linked')])),
  /** The URL of the ACME directory, or `off`. If absent, it is Let's Encrypt's. */
  acmeDirectory: Type.Optional(text),
  acmeEmail: Type.Optional(text),
  /** The root certificate that the directory's HTTPS is verified with, as PEM. If absent, the public roots are used. */
  acmeRoot: Type.Optional(Type.String({ maxLength: settingValueMax })),
  /** The managed proxy. `proxySettingsOf` reads these, and has their defaults. */
  proxyImage: Type.Optional(text),
  proxyTrustedRanges: Type.Optional(text),
  proxyMachines: Type.Optional(text),
  proxyPorts: Type.Optional(text),
  proxyReplicas: Type.Optional(text),
  /** How every node serves etcd's APIs: see docs/reference/etcd.md. If absent, they are not served. */
  etcd: Type.Optional(Type.Union([Type.Literal('local'), Type.Literal('tls')])),
  /** The server to which every machine sends the output of its units: see `base/logs/syslog.ts`. */
  syslog: Type.Optional(text),
  /** Allows submitting and starting host units, which systemd runs outside a container. */
  hostUnits: Type.Optional(Type.Literal(true)),
  /**
   * Allows all machines that boot over the network to store their state on an empty disk. If absent, only the machines
   * that an operator chose are allowed to.
   */
  netbootDisks: Type.Optional(Type.Literal('all')),
  /** The addresses of the overlay, such as `10.192.0.0/10`. */
  overlayRange: Type.Optional(text),
  /** The limits for the total size of all job results and of all job tables, in MiB. */
  resultsQuotaMib: Type.Optional(count),
  tablesQuotaMib: Type.Optional(count),
  /** The part of `/status` that is shown without a credential. */
  status: Type.Union([Type.Literal('full'), Type.Literal('counts'), Type.Literal('off')]),
  /** How many units per second are started elsewhere when many machines are lost within a minute. */
  replacementsPerSecond: Type.Optional(Type.Number({ minimum: 0.1, maximum: 10_000 })),
  /**
   * When more than this percentage of a machine's disk is in use, images that no unit needs are removed until usage is
   * down to `imageGcFloorPercent`.
   */
  imageGcCeilingPercent: Type.Optional(
    Type.Union([Type.Literal('off'), Type.Integer({ minimum: 1, maximum: 99 })]),
  ),
  imageGcFloorPercent: Type.Optional(Type.Integer({ minimum: 0, maximum: 98 })),
  /** A machine that is idle for this long is switched off. If absent, idle machines stay on. */
  powerOffIdleSeconds: Type.Optional(count),
  /** A machine that is lost for this long is power-cycled by its BMC. If absent, none is. */
  powerCycleLostSeconds: Type.Optional(count),
  /** The time in which a woken machine must become ready. */
  powerOnTimeoutSeconds: Type.Optional(count),
  systemImageMaxAgeDays: Type.Optional(count),
})
export type ClusterSettingsRecord = Type.Static<typeof clusterSettingsSchema>

/**
 * `/jangada/quota/limit`: how many bytes the store's live keys may use. Without a record the default applies.
 */
export const quotaLimitSchema = Type.Object({ v: version, bytes: count, setMs: timeMs })

/** `/jangada/quota/alarm`: exists while the store is full. Contains the usage when the alarm began. */
export const quotaAlarmSchema = Type.Object({
  v: version,
  sinceMs: timeMs,
  usedBytes: count,
  quotaBytes: count,
  reserveBytes: count,
})
export type QuotaAlarmRecord = Type.Static<typeof quotaAlarmSchema>
