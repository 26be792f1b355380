/** Decides whether an operation on a bundle may begin, and on which machine its data ends up. */
import { JangadaError } from '../../base/errors.ts'
import { isFlapping, totalLostMs } from '../../base/machines/losses.ts'
import { isRebootPending, type PlannedReboot } from '../../base/machines/planned-reboot.ts'
import { poolStateOf } from '../../base/machines/pool-state.ts'
import { conditionOf, rebootMsMax } from '../../base/machines/status.ts'
import type { VolumeLoss, VolumePolicy } from '../../base/units/volume-policy.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { VolumeRecord } from '../records/schemas/unit.ts'
import type { VolumeOperation, VolumeSet } from '../records/schemas/volume.ts'
import type { Bundle, VolumeUser } from './bundles.ts'
import { labelRefusalOf } from './label-rules.ts'
import { losesData } from './next-step.ts'
import { copyOn, lacksRoom, lastRoundOf, lossOf, type Machines, readyCopies } from './standbys.ts'

export type OperationRequest = { readonly volume: string; readonly backupTask?: string } & (
  | { readonly kind: 'pool' }
  | { readonly kind: 'export'; readonly exported?: readonly string[] }
  | { readonly kind: 'move'; readonly to?: string | undefined }
  | { readonly kind: 'import'; readonly imported: readonly string[]; readonly isOwnerOff?: boolean }
  | {
      readonly kind: 'failover'
      readonly to?: string | undefined
      /** The operator confirms that the lost owner is switched off. */
      readonly isOwnerOff?: boolean
      readonly maxLossMs?: number | undefined
    }
)

/** Whether a machine may run all units of the bundle. */
export interface Candidate {
  readonly machine: string
  readonly refusal: string | undefined
  /** The drain is the only reason for the refusal, so the machine is the last resort of a failover. */
  readonly isOnlyDrained?: true
}

export interface Situation extends Machines {
  readonly bundle: Bundle
  /** The records of the bundle's volumes, on any machine. */
  readonly records: readonly VolumeRecord[]
  /** The sets that have volumes of the bundle. */
  readonly sets: readonly VolumeSet[]
  /** Another machine, with volumes that must join these before a unit can run. */
  readonly elsewhere?: string | undefined
  /** The operation that is replacing the live data on the volumes' machine. */
  readonly installation?: VolumeOperation | undefined
  /** Once its machine is lost, only the leader's own operations know it: an operator need not wait for that machine. */
  readonly reboot?: PlannedReboot | undefined
}

export type NewOperation = Omit<VolumeOperation, 'v' | 'id' | 'phase' | 'startedMs' | 'sinceMs'>

/** The set that has exactly the bundle's existing volumes. */
export const wholeSetOf = ({ sets: [set, other], records }: Situation): VolumeSet | undefined =>
  other === undefined &&
  set?.volumes.length === records.length &&
  records.every(({ name, machine }) => set.volumes.includes(name) && machine === set.owner)
    ? set
    : undefined

/** Volumes keep their policy while no lasting unit uses them, as after `compose down`. */
export function policyOf({ bundle, sets: [set] }: Situation): VolumePolicy | undefined {
  const isUsed = bundle.users.some(({ isTransient }) => !isTransient)
  return bundle.policy ?? (isUsed ? undefined : set?.policy)
}

/** Those of the machines whose labels allow them to have the bundle's data. */
export function withoutRefused(machines: readonly string[], situation: Situation): string[] {
  const refusal = labelRefusalOf(situation.bundle, situation.records)
  return machines.filter((id) => refusal(situation.machine(id)) === undefined)
}

/** While the owner's data is in doubt, the standbys may have the last copies. */
export const hasSoundOwner = ({ owner, volumes }: VolumeSet, { machine, records }: Situation) =>
  machine(owner)?.status === 'ready' &&
  poolStateOf(machine(owner)) !== 'broken' &&
  records.every(({ name, state }) => state !== 'missing' || !volumes.includes(name))

/** The id of an installation that waits for its lost machine. It cannot be given up, but the volumes can leave it behind. */
export function stalledInstallationOf({ installation, machine, records }: Situation) {
  if (installation === undefined || machine(installation.to)?.status !== 'lost') return undefined
  const held = records.filter(({ operation }) => operation === installation.id)
  return held.length === installation.volumes.length ? installation.id : undefined
}

export const imagesOf = ({ users }: Bundle): string[] =>
  [...new Set(users.flatMap(({ image, isTransient }) => (isTransient || !image ? [] : image)))]
    .filter((image) => image.length <= 256)
    .toSorted()
    .slice(0, 16)

/**
 * Outside the pool, an export or import that stays on its machine needs only the volumes that it names.
 *
 * Any import leaves out the other volumes of its bundle if they are on a machine that the cluster does not know, as
 * after the restore of a backup that lacks them. Their units go on waiting for them.
 */
export function situationFor(request: OperationRequest, situation: Situation): Situation {
  if (request.kind !== 'import' && request.kind !== 'export') return situation
  const { records, sets, bundle, machine } = situation
  const named =
    request.kind === 'import' ? request.imported : (request.exported ?? [request.volume])
  const own = records.filter(({ name }) => named.includes(name))
  const isPlain = sets.length === 0 && bundle.policy === undefined
  if (isPlain && own.length > 0 && !changesMachine(request, situation))
    return { ...situation, records: own }
  const known = records.filter((each) => own.includes(each) || machine(each.machine))
  return { ...situation, records: known }
}

const isInBrokenPool = ({ sets, machine }: Situation): boolean =>
  sets.some(({ owner }) => poolStateOf(machine(owner)) === 'broken')

/** A broken pool may recover, and then a unit without fencing would write again. */
const hasLiveWriter = (situation: Situation): boolean =>
  isInBrokenPool(situation) &&
  unfencedOf(situation) !== undefined &&
  situation.sets.some(({ owner }) => situation.machine(owner)?.status === 'ready')

/** Whether `newOperation` reads its `candidates`, which are expensive to find. */
export function changesMachine(request: OperationRequest, situation: Situation): boolean {
  if (request.kind === 'move' || request.kind === 'failover') return true
  const owner = situation.machine(situation.records[0]?.machine ?? '')
  if (request.kind === 'pool') return owner?.durable === false
  return request.kind === 'import' && (owner?.status !== 'ready' || isInBrokenPool(situation))
}

/**
 * `candidates`: all machines, best first. Throws JGD_NOT_FOUND, JGD_CONFLICT, JGD_VOLUME_TIED, JGD_VOLUME_UNAVAILABLE or
 * JGD_FAILOVER_REFUSED.
 */
export function newOperation(
  request: OperationRequest,
  situation: Situation,
  candidates: readonly Candidate[],
): NewOperation {
  const { kind } = request
  const { bundle, records, sets } = situation
  const imported = kind === 'import' ? [...request.imported] : []
  const interrupts = losesData(request) ? stalledInstallationOf(situation) : undefined
  requireIdle(request, situation, interrupts)
  const whole = wholeSetOf(situation)
  if (kind !== 'failover') requireReadable(request, situation, imported)
  const policy = kind === 'export' || kind === 'failover' ? whole?.policy : policyOf(situation)
  const keepsSet = whole !== undefined && policy !== undefined && !['pool', 'import'].includes(kind)
  if (keepsSet && kind !== 'failover') requireSnapshots(request, whole, situation)
  const owner = records[0]?.machine
  const to =
    owner === undefined || changesMachine(request, situation)
      ? chooseTarget(
          request,
          situation,
          policy ? needingPool(request, candidates, situation) : candidates,
        )
      : owner
  const outlastsLosses = kind === 'move' && keepsSet && ownerFlaps(whole, situation)
  return {
    kind,
    imported,
    from: owner ?? to,
    to,
    images: imagesOf(bundle),
    volumes: [...new Set([...records.map(({ name }) => name), ...imported])].toSorted(),
    unseen: records.flatMap(({ name, state }) => (state === undefined ? name : [])),
    replaces: sets.flatMap(({ id, tree }) => (keepsSet ? [tree] : [id, tree])),
    ...(keepsSet ? { set: whole.id } : wantedLabelsOf(bundle)),
    ...(policy && { policy }),
    ...(interrupts && { interrupts }),
    ...(outlastsLosses && { outlastsLosses }),
    ...((outlastsLosses || hasLiveWriter(situation)) && { needsStopReport: true }),
    ...(request.backupTask && { backupTask: request.backupTask }),
  }
}

/** Keeps an operation's record small. */
const labelsCharactersMax = 16_384

function wantedLabelsOf({ users }: Bundle): Pick<NewOperation, 'labels'> {
  const entries = users.flatMap(({ volumeLabels = {} }) => Object.entries(volumeLabels))
  const labels = Object.fromEntries(entries)
  return entries.length > 0 && JSON.stringify(labels).length <= labelsCharactersMax
    ? { labels }
    : {}
}

function requireIdle(
  { kind, volume }: OperationRequest,
  { records }: Situation,
  interrupts: string | undefined,
): void {
  if (kind !== 'import' && !records.some(({ name }) => name === volume))
    throw new JangadaError('JGD_NOT_FOUND', `volume ${volume} does not exist`, {
      hint: 'jangada volumes',
    })
  const busy = records.find(({ operation }) => operation !== undefined && operation !== interrupts)
  if (busy !== undefined)
    throw new JangadaError('JGD_CONFLICT', `another operation works on volume ${busy.name}`, {
      hint: `wait for it, or run "jangada volume cancel ${busy.name}"`,
    })
  if (records.some(({ machine }) => machine !== records[0]?.machine))
    throw new JangadaError(
      'JGD_CONFLICT',
      `volume ${volume} and the volumes that must stay with it are on several machines`,
      { hint: '"jangada volumes" lists them. Forget those that you do not need' },
    )
}

const isRemoved = (machines: Machines, id: string): boolean =>
  (machines.machine(id)?.status ?? 'left') === 'left'

function hasStandbyCopy(name: string, situation: Situation): boolean {
  const set = situation.sets.find(({ volumes }) => volumes.includes(name))
  const hasCopy = (id: string): boolean =>
    situation.report(id)?.copies.some((each) => each.set === set?.id && each.snapshot) === true
  return set?.standbys.some((id) => !isRemoved(situation, id) && hasCopy(id)) === true
}

/** Whether the volume's machine is no longer in the cluster, and no machine of the cluster has a copy. */
export const isOrphaned = ({ name, machine }: VolumeRecord, situation: Situation): boolean =>
  isRemoved(situation, machine) && !hasStandbyCopy(name, situation)

function requireReadable(
  { volume }: OperationRequest,
  situation: Situation,
  imported: readonly string[],
): void {
  for (const { name, machine, state } of situation.records) {
    const isReady = situation.machine(machine)?.status === 'ready'
    if (imported.includes(name) || (isReady && state !== 'missing')) continue
    const where = nameOf(situation, machine)
    const isGone = isRemoved(situation, machine)
    const absence = isGone ? 'which was removed' : 'which is not ready'
    const problem = isReady ? `is missing on ${where}` : `is on ${where}, ${absence}`
    const remedies = isGone ? [] : [isReady ? 'mount its disk' : `bring ${where} back`]
    if (hasStandbyCopy(name, situation)) remedies.push(`run "jangada volume failover ${name}"`)
    else if (isGone || isReady) {
      remedies.push(`restore ${name} from a backup`)
      // The request does not name the other volumes of the bundle.
      if (name === volume) remedies.push(`give it up with "jangada volume forget ${name}"`)
    }
    const hint = remedies.join(', or ')
    throw new JangadaError('JGD_VOLUME_UNAVAILABLE', `volume ${name} ${problem}`, { hint })
  }
}

function requireSnapshots(
  { volume }: OperationRequest,
  set: VolumeSet,
  situation: Situation,
): void {
  if (!isInBrokenPool(situation)) return
  const other = hasStandbyCopy(volume, situation)
    ? `run "jangada volume failover ${volume}"`
    : `restore ${volume} from a backup`
  throw new JangadaError(
    'JGD_VOLUME_UNAVAILABLE',
    `volume ${volume} is on ${nameOf(situation, set.owner)}, whose pool cannot be written`,
    { hint: `repair its disk, or ${other}` },
  )
}

function needingPool(
  request: OperationRequest,
  candidates: readonly Candidate[],
  situation: Situation,
): Candidate[] {
  // A failover copies nothing, and an operator who names a machine may have made room there.
  const copied = request.kind === 'move' && request.to === undefined ? situation.sets : []
  return candidates.map((each) => {
    const { machine } = each
    const pool = poolStateOf(situation.machine(machine))
    const isUsable = pool === 'sound' || (pool === 'deleted' && request.kind === 'failover')
    if (!isUsable) return { machine, refusal: 'the pool cannot be written' }
    const isFull = copied.some(({ id }) => lacksRoom(situation, machine, id))
    return isFull ? { machine, refusal: 'the pool has no room for the copy' } : each
  })
}

const isRebooting = (id: string, { reboot, machine }: Situation): boolean =>
  isRebootPending(reboot, machine(id))

/** While the machines reboot in turn, the standby that has come back last will not have to pass the volumes on. */
function rebootedFirst(holders: Candidate[], { records, machine }: Situation): Candidate[] {
  if (machine(records[0]?.machine ?? '')?.drain?.byUpgrade !== true) return holders
  const backMs = (each: Candidate): number => machine(each.machine)?.statusSinceMs ?? 0
  return holders.toSorted((a, b) => backMs(b) - backMs(a))
}

/** A copy in such a pool is better than none, but the volumes must move on before the next boot. */
function deletedPoolsLast(holders: Candidate[], { machine }: Situation): Candidate[] {
  const rankOf = (each: Candidate): number =>
    Number(poolStateOf(machine(each.machine)) === 'deleted')
  return holders.toSorted((a, b) => rankOf(a) - rankOf(b))
}

function chooseTarget(
  request: OperationRequest,
  situation: Situation,
  candidates: readonly Candidate[],
): string {
  const { bundle, records, sets } = situation
  const owner = records[0]?.machine
  const whole = wholeSetOf(situation)
  const refuse = (reason: string): JangadaError =>
    new JangadaError('JGD_VOLUME_TIED', `volume ${request.volume} cannot move: ${reason}`)
  if (bundle.tie !== undefined && situation.machine(owner ?? '')) throw refuse(bundle.tie)
  if (request.kind === 'failover' || request.kind === 'import') requireOneWriter(request, situation)
  const copies = whole === undefined ? [] : readyCopies(whole, situation)
  const holders = copies.flatMap((copy) => candidates.filter((c) => c.machine === copy.machine))
  const named = 'to' in request ? request.to : undefined
  const joining = candidates.filter(({ machine }) => machine === situation.elsewhere)
  const steady = holders.filter(
    ({ machine }) => !conditionOf(situation.machine(machine), 'Flapping'),
  )
  const ranked =
    request.kind === 'failover'
      ? deletedPoolsLast(holders, situation)
      : [...joining, ...rebootedFirst(steady, situation), ...candidates]
  const options = ranked.filter(
    ({ machine }) => machine !== owner && machine === (named ?? machine),
  )
  if (request.kind === 'failover' && options.length === 0) {
    const added = records.find(
      ({ name }) => sets[0] && !sets.some((set) => set.volumes.includes(name)),
    )
    if (added !== undefined)
      throw failoverRefused(
        `the copies were made before volume ${added.name} was added`,
        `to continue with an empty one, run "jangada volume forget ${added.name}"`,
      )
    const where = named === undefined ? 'a ready machine' : nameOf(situation, named)
    throw failoverRefused(`volume ${request.volume} has no complete copy on ${where}`)
  }
  const best =
    request.kind === 'failover'
      ? chooseStandby(request, situation, options)
      : options.find(({ refusal }) => refusal === undefined)
  if (best === undefined) {
    const [first] = options
    if (first !== undefined)
      throw refuse(`on ${nameOf(situation, first.machine)}, ${first.refusal}`)
    throw refuse(named === undefined ? 'there is no other machine' : 'it is there already')
  }
  return best.machine
}

/** Undefined if all are refused. Throws if each of the others would lose too much. */
function chooseStandby(
  request: Extract<OperationRequest, { kind: 'failover' }>,
  situation: Situation,
  standbys: readonly Candidate[],
): Candidate | undefined {
  const goesDown = (id: string) => isRebooting(id, situation) && situation.reboot?.isRunning
  const usable = [
    ...standbys.filter(({ refusal }) => refusal === undefined),
    ...standbys.filter(({ machine, isOnlyDrained }) => isOnlyDrained && !goesDown(machine)),
  ]
  let firstRefusal: JangadaError | undefined
  for (const standby of usable) {
    const snapshot = copyOn(situation, standby.machine, situation.sets[0]?.id ?? '') ?? ''
    const refusal = lossRefusalOf(request, situation, snapshot)
    if (refusal === undefined) return standby
    firstRefusal ??= refusal
  }
  if (firstRefusal !== undefined) throw firstRefusal
  return undefined
}

export const isUnfenced = ({ volumes, rules, onlyReadsVolumes }: VolumeUser): boolean =>
  volumes.length > 0 && !onlyReadsVolumes && rules.fencing !== 'stop'

const unfencedOf = ({ bundle, sets }: Situation): string | undefined =>
  bundle.users.find(isUnfenced)?.name ?? sets.find(({ unfenced }) => unfenced)?.unfenced

/** A lost machine may only be cut off, and then keeps running the units that have no fencing. */
function requireOneWriter(
  { kind, volume, isOwnerOff }: Extract<OperationRequest, { kind: 'failover' | 'import' }>,
  situation: Situation,
): void {
  // An alert quotes the hint of a failover. An import may be a part of a restore.
  const retry = kind === 'failover' ? 'repeat the failover with' : 'add'
  const { records } = situation
  const owner = situation.machine(records[0]?.machine ?? '')
  if (owner?.status === 'ready') {
    if (records.some(({ state }) => state === 'missing') || isInBrokenPool(situation)) return
    throw failoverRefused(
      `${owner.name} is ready, and has volume ${volume}`,
      `"jangada volume move ${volume}" loses nothing`,
    )
  }
  const unfenced = unfencedOf(situation)
  if (owner === undefined || unfenced === undefined || isOwnerOff || owner.seenOff) return
  throw failoverRefused(
    `${unfenced} has no fencing, and may still write to volume ${volume} on ${owner.name}`,
    `switch ${owner.name} off, and ${retry} --owner-is-off`,
  )
}

/** The longest time for which a fenced unit of the bundle writes after its last heartbeat; 0 without one. */
export function fencedAfterMsOf({ users }: Situation['bundle']): number {
  const writers = users.filter((user) => user.volumes.length > 0 && user.rules.fencing === 'stop')
  return Math.max(
    0,
    ...new Set(writers.map(({ rules }) => rules.fencingTimeoutMs + rules.fencingGraceMs)),
  )
}

/** What a failover of the bundle to this snapshot loses. */
export function bundleLoss(situation: Situation, snapshot: string): VolumeLoss {
  const { bundle, records, nowMs } = situation
  // A unit without fencing may have written until the operator switched its machine off.
  const earlierMs = situation.sets.map((set) => set.fencedAfterMs ?? 0)
  const fencedAfterMs = unfencedOf(situation)
    ? Infinity
    : Math.max(fencedAfterMsOf(bundle), ...earlierMs)
  const owner = situation.machine(records[0]?.machine ?? '')
  const loss = lossOf(snapshot, owner, { fencedAfterMs, nowMs })
  const set = wholeSetOf(situation)
  const lastRound = set && lastRoundOf(snapshot, set, situation)
  if (lastRound === undefined) return loss
  return { ...loss, lossMs: lastRound === 'complete' ? 0 : loss.lossMs, lastRound }
}

function lossRefusalOf(
  { volume, maxLossMs = Infinity }: Extract<OperationRequest, { kind: 'failover' }>,
  situation: Situation,
  snapshot: string,
): JangadaError | undefined {
  const { lossMs, lastRound } = bundleLoss(situation, snapshot)
  const owner = situation.machine(situation.records[0]?.machine ?? '')
  const isExpectedBack =
    owner?.status === 'lost' &&
    isRebooting(owner.id, situation) &&
    situation.nowMs - owner.statusSinceMs < rebootMsMax
  if (isExpectedBack && lastRound !== 'complete')
    return failoverRefused(
      `${owner.name} reboots as planned, and a failover of volume ${volume} would lose writes`,
      `wait for it, or accept the loss with "jangada volume failover ${volume}"`,
    )
  if (lossMs <= maxLossMs) return undefined
  const [loss, limit] = [lossMs, maxLossMs].map((ms) => `${Math.ceil(ms / 1000)} s`)
  return failoverRefused(
    `a failover of volume ${volume} would lose the writes of ${loss}, and its limit is ${limit}`,
    `bring its machine back, or accept the loss with "jangada volume failover ${volume}"`,
  )
}

const failoverRefused = (message: string, hint?: string): JangadaError =>
  new JangadaError('JGD_FAILOVER_REFUSED', message, hint === undefined ? {} : { hint })

const nameOf = (machines: Machines, id: string): string => machines.machine(id)?.name ?? id

/**
 * The volumes that a scheduled service would create at its first run. They get their records now, because a later volume
 * needs a new set, and so stops the bundle's units once more.
 */
export function awaitedVolumes({ bundle, records, sets, machine }: Situation): VolumeRecord[] {
  const [first] = records
  const owner = machine(first?.machine ?? '')
  if (!first || !bundle.policy || owner?.status !== 'ready' || owner.drain !== undefined) return []
  if (records.some((each) => each.operation !== undefined || each.machine !== owner.id)) return []
  const known = [...records.map(({ name }) => name), ...sets.flatMap(({ volumes }) => volumes)]
  return bundle.volumes.flatMap((name) => {
    const unit = bundle.users.find((each) => each.isScheduled && each.volumes.includes(name))?.name
    if (unit === undefined || known.includes(name)) return []
    return { v: 1, machine: owner.id, name, driver: 'local', unit, sinceMs: first.sinceMs }
  })
}

/** Since when the owner cannot serve the volumes in its pool; Infinity if it can. */
export function failedSinceMs(owner: MachineRecord): number {
  const lostMs = owner.status === 'ready' ? Infinity : owner.statusSinceMs
  if (poolStateOf(owner) !== 'broken') return lostMs
  return Math.min(lostMs, conditionOf(owner, 'PoolUnwritable')?.sinceMs ?? Infinity)
}

/** Whether the owner's losses add up to the time after which the set would fail over. */
function ownerFlaps({ owner: id, policy, sinceMs }: VolumeSet, situation: Situation): boolean {
  const { machine, nowMs } = situation
  const owner = machine(id)
  if (!owner?.losses || !policy.failover || unfencedOf(situation)) return false
  // A set that has arrived since the last loss stays: an operator has chosen the machine, or there was no better one.
  if (owner.losses.lastMs < sinceMs) return false
  return isFlapping(owner, nowMs) && totalLostMs(owner, nowMs) >= policy.failover.afterMs
}

const hasSteadyCopy = (set: VolumeSet, situation: Situation): boolean =>
  readyCopies(set, situation)
    .flatMap(({ machine }) => situation.machine(machine) ?? [])
    .some((standby) => !isFlapping(standby, situation.nowMs))

/** The operation that a policy or a drain asks for now. */
export function automaticRequest(situation: Situation): OperationRequest | undefined {
  const { records, bundle, nowMs } = situation
  const [first] = records
  const owner = situation.machine(first?.machine ?? '')
  if (first === undefined || owner === undefined) return undefined
  const volume = first.name
  const whole = wholeSetOf(situation)
  const failover = situation.sets[0]?.policy.failover
  if (failover !== undefined && nowMs >= failedSinceMs(owner) + failover.afterMs)
    return { kind: 'failover', volume, maxLossMs: failover.maxLossMs }
  if (owner.status !== 'ready') return undefined
  // The owner has lost its disk, and was back before the policy's time was over.
  if (records.some(({ state }) => state === 'missing')) {
    const maxLossMs = whole && bundle.policy?.failover?.maxLossMs
    return maxLossMs === undefined ? undefined : { kind: 'failover', volume, maxLossMs }
  }
  const hasCopy = whole !== undefined && readyCopies(whole, situation).length > 0
  const { drain } = owner
  if (drain !== undefined && (drain.volumes === undefined ? hasCopy : drain.volumes === 'all'))
    return { kind: 'move', volume }
  // No single loss is long enough to fence the units. So the owner hands the volumes over while it is in contact.
  if (!drain && whole && ownerFlaps(whole, situation) && hasSteadyCopy(whole, situation))
    return { kind: 'move', volume }
  return bundle.policy !== undefined && whole === undefined ? { kind: 'pool', volume } : undefined
}
