/**
 * A system image upgrade and a rolling reboot handle one machine at a time, in that machine's "turn". This module
 * decides the next step of a turn:
 *
 * 1. In an upgrade, the boot nodes copy the image, and a machine that can boot from its own disk stores the image there.
 * 2. The leader drains the machine, and waits until all movable units are running elsewhere.
 * 3. The leader records the machine's boot id, and then sends a reboot request that is valid only for that boot id.
 * 4. The machine must come back with the image, its engine must answer, and its remaining units must be active.
 */
import { assertNever } from '../../base/assert.ts'
import { rebootMsMax } from '../../base/machines/status.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { Turn } from '../records/schemas/upgrade.ts'
import { type ReleaseIdentity, runsImage } from './image-versions.ts'

/** The upgrade fails if a machine is unresponsive for this long before it is asked to reboot. */
export const silentMsMax = 120_000

/** A machine's response to the leader. */
export interface MachineReport {
  readonly bootId: string
  /** `working`: the machine is storing the image on its disk. */
  readonly state: 'working' | 'ready' | 'failed'
  /** The reason for the state `failed`. Empty in the other states. */
  readonly reason: string
  /** It has accepted the request to reboot, so no obstacle can hold it up any more. */
  readonly isRebooting?: boolean
  readonly isEngineReachable: boolean
  readonly activeUnits: readonly string[]
}

export interface TurnFacts {
  readonly turn: Turn
  /** Undefined for a reboot without a new image. */
  readonly change: { readonly to: ReleaseIdentity } | undefined
  readonly machine: Pick<
    MachineRecord,
    'name' | 'status' | 'bootId' | 'rootImage' | 'imageId' | 'drain' | 'durable'
  >
  /** Undefined when the machine does not answer. */
  readonly report: MachineReport | undefined
  /** Why this machine may not reboot now, given the state of the other machines. Undefined if it may reboot. */
  readonly obstacle: string | undefined
  /** Why the drain is not complete. Undefined once it is complete. */
  readonly drainObstacle: string | undefined
  /** The units that should run on the machine. */
  readonly placedUnits: readonly string[]
  /** How long the leader has been waiting, in milliseconds. Any step without a time limit resets this value. */
  readonly waitedMs: number
}

export type TurnStep =
  /** `hasLimit`: the upgrade fails if this takes too long. */
  | { readonly kind: 'wait'; readonly why: string; readonly hasLimit: boolean }
  | { readonly kind: 'drain' }
  /** The leader records the reboot before sending the request, so that the next leader knows about the reboot. */
  | { readonly kind: 'record-reboot'; readonly bootId: string; readonly units: readonly string[] }
  | { readonly kind: 'reboot'; readonly bootId: string }
  /** The machine needs a second reboot, so its turn begins again. */
  | { readonly kind: 'repeat' }
  | { readonly kind: 'complete' }
  | { readonly kind: 'fail'; readonly reason: string }

/**
 * Whether the machine runs the target image and has no reboot pending. During a rollback, the machine may already run
 * the target image and still be about to reboot.
 */
export function hasBootedTarget({
  turn,
  change,
  machine,
}: Pick<TurnFacts, 'turn' | 'change' | 'machine'>): boolean {
  if (turn.stage === 'reboot' && turn.bootId === machine.bootId) return false
  return change === undefined ? turn.stage === 'reboot' : runsImage(machine, change.to)
}

export function nextTurnStep(facts: TurnFacts): TurnStep {
  const { turn, machine } = facts
  if (hasBootedTarget(facts)) return checkReturn(facts)
  switch (turn.stage) {
    case 'drain':
      return drain(facts)
    case 'reboot':
      return turn.hasNewTarget === true && machine.bootId !== turn.bootId
        ? { kind: 'repeat' }
        : reboot(facts, turn.bootId)
    default:
      return assertNever(turn)
  }
}

/** The report, if the machine is ready and the report has the same boot id as the machine's record. */
const currentReport = ({ machine, report }: TurnFacts): MachineReport | undefined =>
  machine.status === 'ready' && report?.bootId === machine.bootId ? report : undefined

const wait = (why: string): TurnStep => ({ kind: 'wait', why, hasLimit: false })

const waitAtMost = (limitMs: number, { waitedMs }: TurnFacts, why: string): TurnStep =>
  waitedMs < limitMs
    ? { kind: 'wait', why, hasLimit: true }
    : { kind: 'fail', reason: `${why} after ${limitMs / 60_000} minutes` }

/** Undefined when the machine and the cluster are ready for the reboot. */
function checkPreparation(
  { machine: { name, durable }, obstacle }: TurnFacts,
  { state, reason }: MachineReport,
): TurnStep | undefined {
  if (state === 'failed') return { kind: 'fail', reason: `${name}: ${reason}` }
  if (obstacle !== undefined) return wait(obstacle)
  if (state !== 'working') return undefined
  return wait(`${name} ${durable ? 'stores the image on its disk' : 'prepares for the reboot'}`)
}

function drain(facts: TurnFacts): TurnStep {
  const { machine, drainObstacle, placedUnits } = facts
  const report = currentReport(facts)
  if (report === undefined) return waitAtMost(silentMsMax, facts, `${machine.name} does not answer`)
  const step = checkPreparation(facts, report)
  if (step !== undefined) return step
  if (machine.drain === undefined) return { kind: 'drain' }
  if (drainObstacle !== undefined) return wait(drainObstacle)
  const units = placedUnits.filter((unit) => report.activeUnits.includes(unit))
  return { kind: 'record-reboot', bootId: machine.bootId, units }
}

function reboot(facts: TurnFacts, bootId: string): TurnStep {
  const { machine, waitedMs, drainObstacle } = facts
  if (machine.bootId !== bootId)
    return { kind: 'fail', reason: `${machine.name} has come back without the new image` }
  const report = currentReport(facts)
  if (report === undefined)
    return waitAtMost(rebootMsMax, facts, `${machine.name} is not back from its reboot`)
  if (waitedMs >= rebootMsMax) return { kind: 'fail', reason: `${machine.name} does not reboot` }
  if (report.isRebooting) return { kind: 'reboot', bootId }
  // The cluster may have changed since the reboot was recorded, for example during a pause.
  const next: TurnStep =
    drainObstacle === undefined ? { kind: 'reboot', bootId } : wait(drainObstacle)
  return checkPreparation(facts, report) ?? next
}

function checkReturn(facts: TurnFacts): TurnStep {
  const { turn, machine, placedUnits } = facts
  const waitFor = (why: string): TurnStep => waitAtMost(rebootMsMax, facts, why)
  const report = currentReport(facts)
  if (report === undefined) return waitFor(`${machine.name} does not answer`)
  if (!report.isEngineReachable)
    return waitFor(`the container engine of ${machine.name} does not answer`)
  const awaited = turn.stage === 'reboot' ? turn.units : []
  const inactive = awaited.find(
    (unit) => placedUnits.includes(unit) && !report.activeUnits.includes(unit),
  )
  return inactive === undefined
    ? { kind: 'complete' }
    : waitFor(`${inactive} is not active on ${machine.name}`)
}
