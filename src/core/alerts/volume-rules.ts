/**
 * The alert rules about standby copies, pools and failovers. A summary is public, so it names no volume. No text quotes
 * an error that a machine has reported.
 */
import { poolStateOf } from '../../base/machines/pool-state.ts'
import { listNames } from '../../base/text/text.ts'
import type { VolumeOperation } from '../records/schemas/volume.ts'
import { copiesOf, copyAgeMsMax, type CopyState, copyStateOf } from '../volumes/copies.ts'
import { holdsVolumes, isCommitted, isInBackoff } from '../volumes/next-step.ts'
import type { AlertRule, ClusterFacts, Problem } from './rule.ts'

const command = 'jangada volumes --full'

const nameOf = ({ volumes }: ClusterFacts, id: string): string => volumes.machine(id)?.name ?? id

const volumesText = (names: readonly string[]): string =>
  `${names.length === 1 ? 'the volume' : 'the volumes'} ${listNames(names)}`

/** The alerts name no machine, because the owner and the standbys may change while a problem lasts. */
function* copyProblems(
  facts: ClusterFacts,
  faults: Partial<Record<CopyState, string>>,
): Generator<Problem | undefined> {
  const { volumes } = facts
  for (const set of volumes.sets) {
    const standbys = copiesOf(set, volumes)
    const fault = faults[copyStateOf({ ...set, standbys })]
    const limitMs = copyAgeMsMax(set.policy)
    const behind = standbys.filter(({ ageMs = Infinity }) => ageMs > limitMs)
    const where = listNames(behind.map(({ machineName }) => machineName))
    yield fault === undefined
      ? undefined
      : {
          subject: set.id,
          unit: volumes.unitOf(set.volumes),
          causedBy: behind.map(({ machine }) => machine),
          isOutdated: volumes.machine(set.owner)?.status !== 'ready',
          summary: `a volume on ${nameOf(facts, set.owner)} ${fault}`,
          description:
            `${behind.length === 0 ? 'Too few machines can keep a copy' : `On ${where}, there is no copy`} of ` +
            `${volumesText(set.volumes)} from the last ${limitMs / 1000} s. Next: ${command}`,
        }
  }
}

export const volumeCopyStale: AlertRule = {
  name: 'JangadaVolumeCopyStale',
  severity: 'warning',
  forMs: 60_000,
  plural: 'sets of volumes lack a recent copy',
  command,
  problems: (facts) =>
    copyProblems(facts, { stale: 'lacks a recent copy', 'too-few': 'has too few standbys' }),
}

/** A link of 1 Gbit/s carries about 400 GB in the hold time. */
export const volumeFirstCopySlow: AlertRule = {
  name: 'JangadaVolumeFirstCopySlow',
  severity: 'warning',
  forMs: 3_600_000,
  plural: 'sets of volumes still wait for a first copy',
  command,
  problems: (facts) => copyProblems(facts, { 'first-copy': 'still waits for a first copy' }),
}

/** Lower than the threshold for disks: in a full pool, a database cannot even overwrite its files. */
const poolShareMax = 0.85

export const poolFillingUp: AlertRule = {
  name: 'JangadaPoolFillingUp',
  severity: 'warning',
  forMs: 60_000,
  plural: 'pools are filling up',
  command,
  *problems({ machines, volumes }) {
    for (const machine of machines) {
      const { usedBytes = 0, freeBytes = 0 } = volumes.report(machine.id)?.pool ?? {}
      yield machine.status === 'left' || usedBytes <= poolShareMax * (usedBytes + freeBytes)
        ? undefined
        : {
            subject: machine.id,
            machine,
            isOutdated: machine.status !== 'ready',
            summary: `the pool of ${machine.name} is filling up`,
            description:
              `The pool with the volumes and copies of ${machine.name} is more than ${poolShareMax * 100} % full. Next: delete the data ` +
              `that "${command}" lists as set aside, free space on the pool's disk, or run "jangada volume move"`,
          }
    }
  },
}

export const poolUnwritable: AlertRule = {
  name: 'JangadaPoolUnwritable',
  severity: 'critical',
  forMs: 0,
  plural: 'pools cannot be written',
  command: 'jangada machines',
  *problems({ machines, volumes }) {
    for (const machine of machines) {
      const pool = poolStateOf(machine)
      if (machine.status === 'left' || pool === 'sound') continue
      const owned = volumes.sets.flatMap((set) => (set.owner === machine.id ? set.volumes : []))
      const content = owned.length === 0 ? 'no live volume' : volumesText(owned)
      const first = pool === 'broken' ? '' : `, switch ${machine.name} off, and then`
      const failover =
        owned.length === 0
          ? ''
          : `. To continue with a copy${first}: jangada volume failover ${owned[0]}`
      const isDeleted = pool === 'deleted'
      const next = isDeleted
        ? `do not restart ${machine.name}, and save its volumes: jangada machine drain ${machine.name}`
        : `check the disk with "dmesg" on ${machine.name}${failover}`
      yield {
        subject: machine.id,
        machine,
        isOutdated: machine.status !== 'ready',
        summary: `the pool of ${machine.name} ${isDeleted ? 'was deleted' : 'cannot be written'}`,
        description: `The pool holds ${content}. Next: ${next}`,
      }
    }
  },
}

/** A single failure is normal, for example if a machine restarts. */
const failuresBeforeAlert = 3
/** The leader repeats an operation within this time after its backoff, unless the reason for it is gone. */
const retryMsMax = 4000

function keepsFailing(operation: VolumeOperation, nowMs: number): boolean {
  const { phase, isAutomatic, isCancelled, earlierFailures = 0, stoppedMs } = operation
  if (isAutomatic !== true || isCancelled === true) return false
  if (phase !== 'failed') return holdsVolumes(phase) && earlierFailures >= failuresBeforeAlert
  const isCurrent = isInBackoff(operation, nowMs) || isInBackoff(operation, nowMs - retryMsMax)
  const hasStoppedService = operation.kind === 'move' && stoppedMs !== undefined
  return isCurrent && (hasStoppedService || earlierFailures + 1 >= failuresBeforeAlert)
}

/** A move that has stopped units is repeated only after a long pause, in which its reason can end. */
function isNoLongerWanted(operation: VolumeOperation, { volumes: facts }: ClusterFacts): boolean {
  const { kind, phase, stoppedMs, outlastsLosses, from, volumes, startedMs } = operation
  if (kind !== 'move' || phase !== 'failed' || stoppedMs === undefined) return false
  const hasMovedSince = facts.operations.some(
    (each) =>
      isCommitted(each) &&
      each.startedMs > startedMs &&
      each.to !== from &&
      each.volumes.some((name) => volumes.includes(name)),
  )
  if (hasMovedSince) return true
  const drain = facts.machine(from)?.drain
  return !outlastsLosses && (drain === undefined || drain.volumes === 'none')
}

function* failureProblems(facts: ClusterFacts, isFailover: boolean): Generator<Problem> {
  for (const operation of facts.volumes.operations) {
    const { kind, volumes, from, error, startedMs, sinceMs } = operation
    if ((kind === 'failover') !== isFailover || !keepsFailing(operation, facts.wallMs)) continue
    if (isNoLongerWanted(operation, facts)) continue
    // Only the leader's own refusal ends when it begins.
    const refusal = startedMs === sinceMs ? error : undefined
    const action = { failover: 'fail over', pool: 'move into the pool' }[kind as string] ?? 'move'
    yield {
      subject: volumes[0] ?? '',
      unit: facts.volumes.unitOf(volumes),
      summary: `a volume on ${nameOf(facts, from)} cannot ${action}`,
      description:
        `The cluster keeps trying, but ${volumesText(volumes)} cannot ${action}` +
        `${refusal === undefined ? '' : `: ${refusal.message}`}. Next: ${refusal?.hint ?? command}`,
    }
  }
}

export const volumeFailoverRefused: AlertRule = {
  name: 'JangadaVolumeFailoverRefused',
  severity: 'critical',
  forMs: 0,
  plural: 'failovers of volumes wait for an operator',
  command,
  problems: (facts) => failureProblems(facts, true),
}

export const volumeOperationFailing: AlertRule = {
  name: 'JangadaVolumeOperationFailing',
  severity: 'warning',
  forMs: 60_000,
  plural: 'operations on volumes keep failing',
  command,
  problems: (facts) => failureProblems(facts, false),
}

/** Lasts as long as the record of the operation. It has no machine, so that the silence of a machine does not hide it. */
export const volumeFailedOver: AlertRule = {
  name: 'JangadaVolumeFailedOver',
  severity: 'warning',
  forMs: 0,
  plural: 'failovers of volumes may have lost writes',
  command: 'jangada events',
  *problems(facts) {
    for (const { id, phase, loss, volumes, ...ends } of facts.volumes.operations) {
      if (loss === undefined || (phase !== 'starting' && phase !== 'done')) continue
      if (loss.lastRound === 'complete') continue
      const from = nameOf(facts, ends.from)
      const to = nameOf(facts, ends.to)
      yield {
        subject: id,
        unit: facts.volumes.unitOf(volumes),
        summary: `a volume has failed over to ${to}, and has lost at most ${Math.ceil(loss.lossMs / 1000)} s of writes`,
        description:
          `The failover of ${volumesText(volumes)} from ${from} to ${to} has lost the writes after ` +
          `${new Date(loss.copyMs).toISOString()}. Next: if you need them, bring ${from} back. It sets its data aside: ${command}`,
      }
    }
  },
}
