/**
 * The permissions of a restricted worker in the store. An attacker with root on a worker must control only that machine
 * and its units. So a worker writes only facts about itself, and reads only the records that it needs to run its units.
 * The leader checks each request against its own copy of the records. A worker forwards the requests of users to a
 * voter, together with the users' own tokens.
 */
import { assertPresent } from '../../base/assert.ts'
import type { MachineId, Revision } from '../../base/ids.ts'
import { isRestrictedLabel } from '../../base/machines/restricted-label.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import * as keyspace from './keyspace.ts'
import { powerAfterRegistration } from './schemas/power.ts'
import type { RecordKind, Stored } from './record.ts'
import type { EventRecord } from './schemas/event.ts'
import {
  conditionsAfterRegistration,
  type MachineRecord,
  withOverrides,
} from './schemas/machine.ts'
import type { Command, Compare, KeyValue, Operation, RangeOutcome } from '../store/types.ts'
import { pointerOn, serviceOf } from '../../base/units/services.ts'

/** The current records of the store. */
export interface CurrentRecords {
  get(key: string): KeyValue | undefined
  range(range: KeyRange): RangeOutcome
}

/** A read of one key, or of the range [`key`, `rangeEnd`). */
interface KeyRange {
  readonly key: string
  readonly rangeEnd?: string
  /** Absent for the current state. */
  readonly revision?: Revision
}

/**
 * Records that every machine needs: to find the members, to check the keys of its peers, to follow the settings, to
 * keep its containers away from DHCP relays, to connect them to the overlay, and to run the proxy. None of them
 * contains a secret that is not sealed.
 */
const readableByAll = [
  keyspace.machines,
  keyspace.members,
  keyspace.admissions,
  keyspace.clusterSettings,
  keyspace.registries,
  keyspace.hosts,
  keyspace.certificates,
  keyspace.defaultCertificate,
  keyspace.acmeOrders,
  keyspace.subnets,
  keyspace.floatingAddresses,
  keyspace.overlaySubnets,
  keyspace.networkMembers,
  keyspace.backends,
] as const

/** The limit for one transaction of a worker. A machine registration needs fewer operations. */
const operationsMax = 8
export const recordBytesMax = 65_536
/** Lower than for other records, because a worker has one record of its own, but can write thousands of events. */
const eventBytesMax = 8192
/** Long keys count several times in a deletion, so they would make the deletion of old events fail. */
const keyLengthMax = 1024
/**
 * The leader encodes a record again whenever it changes it, for example to mark the machine as lost, and the encoder is
 * recursive. `withKnownRecordFields` is not enough, because it does not look into labels.
 */
const nestingLevelsMax = 16

/**
 * Whether a worker may watch this range. A worker is not allowed to watch unit files or container descriptions, because
 * the watch would keep delivering them after the unit has moved to another machine.
 */
export const mayWatch = (machine: MachineId, range: KeyRange, records: CurrentRecords): boolean =>
  [keyspace.units, keyspace.revisions, keyspace.descriptions].every(
    ({ prefix }) => !range.key.startsWith(prefix),
  ) && mayRead(machine, range, records)

/** Whether a worker may read this range. */
export function mayRead(machine: MachineId, range: KeyRange, records: CurrentRecords): boolean {
  if (coversRange(keyspace.caRange, range)) return true
  if (coversRange(keyspace.volumeOperationsAndSets, range)) return true
  const ownRanges = [
    keyspace.placements.under(machine),
    keyspace.states.under(machine),
    keyspace.leavingUnits.under(machine),
    keyspace.volumes.under(machine),
    { key: keyspace.labels.key(machine) },
    { key: keyspace.volumeStores.key(machine) },
  ]
  if (
    [...readableByAll.map((kind) => kind.range), ...ownRanges].some((readable) =>
      coversRange(readable, range),
    )
  ) {
    return true
  }
  if (range.rangeEnd !== undefined) return false
  const { key } = range
  if (key.startsWith(keyspace.sealedKeys.prefix))
    return keyspace.sealedKeys.partsOf(key)[1] === machine
  if (key.startsWith(keyspace.descriptions.prefix) && range.revision === undefined) {
    const subnet = records.get(keyspace.overlaySubnets.key(machine))
    return (
      subnet !== undefined && keyspace.overlaySubnets.read(subnet)?.value.readsDescriptions === true
    )
  }
  // A worker may read only the current version of a unit and its file, and only while the unit is placed on it.
  if (range.revision !== undefined) return false
  if (key.startsWith(keyspace.revisions.prefix)) return runsRevision(machine, key, records)
  if (!key.startsWith(keyspace.units.prefix)) return false
  const [unit] = keyspace.units.partsOf(key)
  return records.get(`${keyspace.placements.prefix}${machine}/${unit}`) !== undefined
}

/** Whether a unit that is placed on the machine points to the revision with this key. */
function runsRevision(machine: MachineId, key: string, records: CurrentRecords): boolean {
  const [service, id] = keyspace.revisions.partsOf(key)
  const start = `${keyspace.placements.prefix}${machine}/${service.replace(/@.*/s, '@')}`
  const placed = records.range({ key: start, rangeEnd: `${start}\x7f` })
  if (placed.kind !== 'range') return false
  return placed.result.items.some((placement) => {
    const [, name] = keyspace.placements.partsOf(placement.key)
    const item = serviceOf(name) === service ? records.get(keyspace.units.key(name)) : undefined
    const unit = item && keyspace.units.read(item)?.value
    return unit !== undefined && id !== undefined && pointerOn(unit, machine).revision === id
  })
}

/** Whether all keys of `inner` are in `outer`. */
const coversRange = (outer: KeyRange, inner: KeyRange): boolean =>
  outer.rangeEnd === undefined
    ? inner.key === outer.key && inner.rangeEnd === undefined
    : inner.key >= outer.key &&
      (inner.rangeEnd === undefined ? inner.key < outer.rangeEnd : inner.rangeEnd <= outer.rangeEnd)

/**
 * Whether a worker may propose this command. If a write depends on the current record, its transaction must require the
 * record to still have the revision in `records`. Then nobody can change the record between this check and the write.
 */
export function mayWrite(machine: MachineId, command: Command, records: CurrentRecords): boolean {
  if (command.kind !== 'transaction') return false
  const { compare, then, otherwise, term } = command.transaction
  const operations = [...then, ...otherwise]
  if (term !== undefined || operations.length > operationsMax) return false
  if (operations.filter(isEvent).length > 1) return false
  // The result of a comparison reveals something about the record, so the rules for reads apply.
  if (!compare.every(({ key }) => mayRead(machine, { key }, records))) return false
  const isRegistration = then.some(
    (operation) => operation.kind === 'put' && operation.key === keyspace.machines.key(machine),
  )
  const isAllowed = (operation: Operation, guards: readonly Compare[]): boolean => {
    if (operation.kind === 'range') return mayRead(machine, operation.range, records)
    if (operation.kind === 'put') {
      return operation.lease === undefined && mayPut(machine, operation, guards, records)
    }
    // The only record that a worker may delete: the labels that an operator set before the machine
    // registered. The registration copies them to the machine's record.
    return (
      isRegistration &&
      operation.key === keyspace.labels.key(machine) &&
      operation.rangeEnd === undefined
    )
  }
  return (
    then.every((operation) => isAllowed(operation, compare)) &&
    otherwise.every((operation) => isAllowed(operation, []))
  )
}

/** Removes the fields that this release does not know from the records of a command that `mayWrite` has allowed. */
export function withKnownRecordFields(command: Command): Command {
  if (command.kind !== 'transaction') return command
  const clean = (operation: Operation): Operation => {
    if (operation.kind !== 'put') return operation
    const kinds = [keyspace.events, keyspace.machines, keyspace.volumes, keyspace.volumeStores]
    const kind = kinds.find(({ prefix }) => operation.key.startsWith(prefix))
    return {
      ...operation,
      value: assertPresent(kind, 'a record of a worker').clean(operation.value),
    }
  }
  const { transaction } = command
  const then = transaction.then.map(clean)
  const otherwise = transaction.otherwise.map(clean)
  return { ...command, transaction: { ...transaction, then, otherwise } }
}

/**
 * The rates of a worker's writes, as token buckets. A stolen worker must not fill the store, or displace the events of the
 * cluster. Each kind has its own bucket, so that it never delays another one.
 */
export const writeBudgets = {
  /** In writes. Each one reaches all machines. */
  registrations: { perSecond: 0.1, burst: 100 },
  /** In writes. The store keeps only the latest 10,000 events of the whole cluster. */
  events: { perSecond: 1 / 60, burst: 50 },
  /** In KiB. A machine reports each round of a standby and the progress of a copy, and stopped units wait for its reports. */
  volumes: { perSecond: 8, burst: 6400 },
} as const

export interface WriteCost {
  readonly budget: keyof typeof writeBudgets
  /** At least 1. */
  readonly tokens: number
}

/** The cost of a command that `mayWrite` has allowed. `bytes` is the size of all of it, as it enters the log. */
export function costOf(command: Command, bytes: number): WriteCost {
  const operations =
    command.kind === 'transaction'
      ? [...command.transaction.then, ...command.transaction.otherwise]
      : []
  const puts = operations.filter((operation) => operation.kind === 'put')
  if (puts.every(isEvent)) return { budget: 'events', tokens: 1 }
  if (!puts.every(isAboutVolumes)) return { budget: 'registrations', tokens: 1 }
  return { budget: 'volumes', tokens: Math.ceil(bytes / 1024) }
}

const isAboutVolumes = ({ key }: { readonly key: string }): boolean =>
  [keyspace.volumes, keyspace.volumeStores].some(({ prefix }) => key.startsWith(prefix))

/** Whether the operation writes an event. */
export const isEvent = (operation: Operation): boolean =>
  operation.kind === 'put' && operation.key.startsWith(keyspace.events.prefix)

/** Whether one of the comparisons makes the write fail if the record has changed since `current` was read. */
const isGuarded = (
  key: string,
  current: KeyValue | undefined,
  compare: readonly Compare[],
): boolean =>
  compare.some(
    (each) =>
      each.key === key &&
      each.target === 'modRevision' &&
      each.is === '=' &&
      each.to === (current?.modRevision ?? 0),
  )

function mayPut(
  machine: MachineId,
  { key, value }: { readonly key: string; readonly value: Uint8Array },
  compare: readonly Compare[],
  records: CurrentRecords,
): boolean {
  if (key.length > keyLengthMax || value.length > recordBytesMax) return false
  const current = records.get(key)
  const read = <T>(kind: RecordKind<T, readonly string[]>): Changed<T> | undefined => {
    const after = kind.read({ ...unwrittenFields, key, value })
    if (after === undefined || !isNestedWithin(after.value, nestingLevelsMax)) return undefined
    return { after: after.value, before: current && kind.read(current) }
  }
  const event = read<EventRecord>(keyspace.events)
  if (event !== undefined) {
    const isKeyCorrect = keyspace.isRefusalKey(key) === (event.after.kind === keyspace.refusalKind)
    const isNewAndSmall = current === undefined && value.length <= eventBytesMax
    return isNewAndSmall && isKeyCorrect && mayWriteEvent(machine, event.after, records)
  }
  if (!isGuarded(key, current, compare)) return false
  if (key === keyspace.machines.key(machine)) {
    const change = read<MachineRecord>(keyspace.machines)
    return change !== undefined && mayRegister(machine, change, records)
  }
  if (key === keyspace.volumeStores.key(machine))
    return read(keyspace.volumeStores)?.after.machine === machine
  const volume = read(keyspace.volumes)
  if (volume?.before === undefined || keyspace.volumes.partsOf(key)[0] !== machine) return false
  // The worker may change only the fields `state` and `paths` of a volume.
  const { state: _before, paths: _pathsBefore, ...before } = volume.before.value
  const { state: _after, paths: _pathsAfter, ...after } = volume.after
  return sameJson(before, after)
}

const isNestedWithin = (value: unknown, levels: number): boolean =>
  typeof value !== 'object' ||
  value === null ||
  (levels > 0 && Object.values(value).every((each) => isNestedWithin(each, levels - 1)))

/** Placeholders: `RecordKind.read` needs a stored item, and a new value has no revisions yet. */
const unwrittenFields = { createRevision: 0, modRevision: 0, version: 0, lease: undefined } as Omit<
  KeyValue,
  'key' | 'value'
>

interface Changed<T> {
  readonly before: Stored<T> | undefined
  readonly after: T
}

/**
 * Whether a worker may write this event. The field `machine` must be the worker itself, except in an event about a
 * refused request, where the field names the request's sender. A worker cannot write an event in the name of a user,
 * the leader or another machine. It also cannot write events about alerts, receivers, quorum or tokens.
 */
const mayWriteEvent = (machine: MachineId, event: EventRecord, records: CurrentRecords): boolean =>
  (event.machine === machine || event.kind === keyspace.refusalKind) &&
  (event.author === undefined ||
    (event.author.kind === 'node' && isOwnName(machine, event.author.name, records))) &&
  (event.fromMachine ?? event.units ?? event.project) === undefined &&
  !/^(alert|receiver|quorum|token)\./.test(event.kind)

/**
 * Whether the machine was admitted under this name, or is the only machine with this name now. A worker registers with
 * a name of its own choice, so the name in its own record cannot be trusted by itself.
 */
function isOwnName(machine: MachineId, name: string, records: CurrentRecords): boolean {
  const admission = records.get(keyspace.admissions.key(machine))
  if (admission !== undefined && keyspace.admissions.read(admission)?.value.name === name)
    return true
  const hasName = (item: KeyValue | undefined): boolean =>
    item !== undefined && keyspace.machines.read(item)?.value.name === name
  if (!hasName(records.get(keyspace.machines.key(machine)))) return false
  const all = records.range(keyspace.machines.range)
  return all.kind === 'range' && !all.result.more && all.result.items.filter(hasName).length === 1
}

/** Whether the registration preserves the values of the fields that only operators and the leader may change. */
function mayRegister(
  machine: MachineId,
  { before, after }: Changed<MachineRecord>,
  records: CurrentRecords,
): boolean {
  const admissionItem = records.get(keyspace.admissions.key(machine))
  const admission = admissionItem && keyspace.admissions.read(admissionItem)?.value
  const labelsItem = records.get(keyspace.labels.key(machine))
  const overrides =
    before === undefined
      ? labelsItem && keyspace.labels.read(labelsItem)?.value.overrides
      : before.value.overrides
  // A machine that has left comes back only with a new key, which an operator has admitted.
  const hasLeft = before?.value.status === 'left' && before.value.keyHash === admission?.keyHash
  return (
    !hasLeft &&
    after.id === machine &&
    after.status === 'ready' &&
    after.silent === undefined &&
    after.hasShutDown === undefined &&
    after.wakeFailed === undefined &&
    after.seenOff === undefined &&
    after.keyHash === admission?.keyHash &&
    after.roleCeiling === admission.roleCeiling &&
    sameJson(after.overrides, overrides) &&
    sameJson(after.metadata, withOverrides(after.metadata, overrides ?? {})) &&
    Object.keys(after.metadata).every(
      (label) => !isRestrictedLabel(label) || Object.hasOwn(overrides ?? {}, label),
    ) &&
    sameJson(after.drain, before?.value.drain) &&
    sameJson(after.power, powerAfterRegistration(before?.value.power, after.bootId)) &&
    sameJson(after.losses, before?.value.losses) &&
    sameJson(after.conditions, conditionsAfterRegistration(before?.value, after.bootId))
  )
}
