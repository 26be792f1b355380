/** The transactions with which an operation on volumes enters its next phase. */
import { toHex } from '../../../base/encoding/bytes.ts'
import type { JangadaError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/text.ts'
import { describeLoss } from '../../../base/units/volume-policy.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { VolumeRecord } from '../../../core/records/schemas/unit.ts'
import {
  type VolumeOperation,
  type VolumeSet,
  volumesTogetherMax,
} from '../../../core/records/schemas/volume.ts'
import type { Operation } from '../../../core/store/types.ts'
import { bundleLoss, type Situation, withoutRefused } from '../../../core/volumes/begin.ts'
import {
  awaitsHealth,
  holdsVolumes,
  locksVolumes,
  type OperationFacts,
  type Step,
} from '../../../core/volumes/next-step.ts'
import { type NewEvent, putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { describeOperation, type VolumeModel } from '../../volumes/operations.ts'
import type { ControllerContext } from '../context.ts'
import type { GuardedWrites } from '../placement/resource-records.ts'

export function stepWrites(
  context: ControllerContext,
  model: VolumeModel,
  stored: Stored<VolumeOperation>,
  step: Step,
  { report, nowMs }: OperationFacts,
): GuardedWrites {
  const { key, value: before } = stored
  const compare = [unchanged(key, stored)]
  if (step.phase === 'deleted') return { compare, then: [{ kind: 'delete', key }] }
  const situation = model.situationOf(before.volumes[0] ?? '')
  const [wasLocked, isLocked] = [before.phase, step.phase].map((each) => locksVolumes(before, each))
  const base =
    before.kind === 'failover' && step.phase === 'installing' ? report?.snapshot : undefined
  const operation: VolumeOperation = {
    ...before,
    ...step,
    sinceMs: nowMs,
    ...(isLocked !== wasLocked && (isLocked ? { stoppedMs: nowMs } : { resumedMs: nowMs })),
    ...(base !== undefined && { loss: bundleLoss(situation, base) }),
  }
  // The owner may have withdrawn its last round since this view of its report.
  if (base !== undefined && operation.loss?.lastRound === 'complete') {
    const owner = model.records.reports.find(({ value }) => value.machine === before.from)
    compare.push(unchanged(keyspace.volumeStores.key(before.from), owner))
  }
  const records = model
    .recordsOf(before.volumes)
    .filter(({ value }) => value.operation === before.id)
  const sets =
    step.phase === 'starting' ? setWrites(context, operation, model) : { compare: [], then: [] }
  const event = eventOf(operation, situation)
  const interrupted = model.records.operations.find(({ value }) => value.id === before.interrupts)
  return {
    compare: [...compare, ...records.map((each) => unchanged(each.key, each)), ...sets.compare],
    then: [
      keyspace.volumeOperations.put(operation, operation.id),
      ...records.flatMap((record) => volumeWrites(record, operation, interrupted?.value)),
      ...sets.then,
      ...(event === undefined ? [] : [putEvent(context, event)]),
    ],
  }
}

function volumeWrites(
  { key, value }: Stored<VolumeRecord>,
  operation: VolumeOperation,
  interrupted: VolumeOperation | undefined,
): Operation[] {
  const { phase, id, to } = operation
  const { operation: _operation, isLocked: _isLocked, ...free } = value
  const put = (record: VolumeRecord) => keyspace.volumes.put(record, record.machine, record.name)
  // No unit may start with data that is half installed.
  if (
    interrupted?.phase === 'installing' &&
    interrupted.volumes.includes(free.name) &&
    phase !== 'starting'
  )
    return [put({ ...free, operation: phase === 'failed' ? interrupted.id : id, isLocked: true })]
  if (holdsVolumes(phase))
    return [
      put({ ...free, operation: id, ...(locksVolumes(operation, phase) && { isLocked: true }) }),
    ]
  // The import has created this record, and has failed.
  if (phase === 'failed' && free.unit === '' && free.state === 'missing')
    return [{ kind: 'delete', key }]
  if (phase !== 'starting') return [put(free)]
  const arrived = put({ ...free, machine: to, state: 'present' })
  return to === free.machine ? [arrived] : [{ kind: 'delete', key }, arrived]
}

/** The owner of a set changes, or a new set or none takes the place of the old sets. */
function setWrites(
  { entropy }: ControllerContext,
  operation: VolumeOperation,
  model: VolumeModel,
): GuardedWrites {
  const { id, volumes, from, to, policy, images, sinceMs } = operation
  const old = model.records.sets.filter(({ value }) =>
    value.volumes.some((name) => volumes.includes(name)),
  )
  const kept = old.find(({ value }) => value.id === operation.set)
  const holders = withoutRefused(
    [...new Set([from, ...(old[0]?.value.standbys ?? [])])],
    model.situationOf(volumes[0] ?? ''),
  )
  const set: VolumeSet | undefined = policy && {
    v: 1,
    volumes,
    owner: to,
    tree: id,
    policy,
    images,
    sinceMs,
    ...(kept?.value.pinnedImages && { pinnedImages: kept.value.pinnedImages }),
    // `replaces` has ids of both sets and trees, so a set must not have the id of its first tree.
    id: kept?.value.id ?? toHex(entropy.bytes(8)),
    epoch: (kept?.value.epoch ?? 0) + 1,
    standbys:
      kept === undefined ? [] : holders.filter((each) => each !== to).slice(0, 2 * policy.copies),
  }
  return {
    compare: old.map((each) => unchanged(each.key, each)),
    then: [
      ...old.flatMap((each) => (each === kept ? [] : { kind: 'delete' as const, key: each.key })),
      ...(set === undefined ? [] : [keyspace.volumeSets.put(set, set.id)]),
    ],
  }
}

function eventOf(operation: VolumeOperation, situation: Situation): NewEvent | undefined {
  const { phase, to: machine, error, loss, isCancelled } = operation
  const what = describeOperation(operation, situation)
  if (phase === 'failed') {
    const message = `${what} has failed: ${error?.message}${error?.hint === undefined ? '' : `. Next: ${error.hint}`}`
    const severity = isCancelled === true ? 'info' : 'warning'
    return { kind: 'volume.failed', severity, message: cutText(message, 1000), machine }
  }
  // `healthyWrites` announces the end of a move, unless its units never become healthy.
  if (phase !== (awaitsHealth(operation) ? 'done' : 'starting')) return undefined
  if (loss !== undefined) {
    const message = `${what} has lost ${describeLoss(loss)}`
    const severity = loss.lastRound === 'complete' ? 'info' : 'warning'
    return { kind: 'volume.failed-over', severity, message, machine }
  }
  const message = `${what} has finished`
  return { kind: 'volume.finished', severity: 'info', message, machine }
}

/** Records that the units are healthy again, and says for how long they were not. */
export function healthyWrites(
  context: ControllerContext,
  { machines }: VolumeModel,
  stored: Stored<VolumeOperation>,
): GuardedWrites {
  const operation = { ...stored.value, healthyMs: machines.nowMs }
  const { id, to: machine, healthyMs, stoppedMs = healthyMs } = operation
  const seconds = Math.max(1, Math.ceil((healthyMs - stoppedMs) / 1000))
  const message = `${describeOperation(operation, machines)} has finished, after a stop of at most ${seconds} s`
  return {
    compare: [unchanged(stored.key, stored)],
    then: [
      keyspace.volumeOperations.put(operation, id),
      putEvent(context, { kind: 'volume.finished', severity: 'info', message, machine }),
    ],
  }
}

export const failuresAfter = (previous: VolumeOperation | undefined): number =>
  previous === undefined ? 0 : (previous.earlierFailures ?? 0) + 1

/** Records that an automatic operation could not begin, as one that has failed. Only a new reason causes an event. */
export function refusalWrites(
  context: ControllerContext,
  situation: Situation,
  kind: VolumeOperation['kind'],
  { code, message, hint }: JangadaError,
  previous: VolumeOperation | undefined,
): GuardedWrites {
  const { records, nowMs } = situation
  const id = toHex(context.entropy.bytes(8))
  const machine = records[0]?.machine ?? ''
  const operation: VolumeOperation = {
    v: 1,
    id,
    kind,
    phase: 'failed',
    from: machine,
    to: machine,
    isAutomatic: true,
    imported: [],
    unseen: [],
    replaces: [],
    images: [],
    startedMs: nowMs,
    sinceMs: nowMs,
    volumes: records.map(({ name }) => name).slice(0, volumesTogetherMax),
    earlierFailures: failuresAfter(previous),
    error: { code, message: cutText(message, 1000), ...(hint !== undefined && { hint }) },
  }
  const event = previous?.error?.code === code ? undefined : eventOf(operation, situation)
  const then = [keyspace.volumeOperations.put(operation, id)]
  return { compare: [], then: event === undefined ? then : [...then, putEvent(context, event)] }
}
