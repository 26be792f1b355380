/** The replicas of a service: what each one runs, what it should run, and how it is doing. */
import { hasHealthyContainer, isActive } from '../../base/units/run.ts'
import { isReplicaName, pointerOn } from '../../base/units/services.ts'
import type { Pointer, StoredUnit, Turn } from '../records/schemas/unit.ts'
import { type Condition, conditionOf } from './condition.ts'
import { pointerOf, pointerTo, wantedRestart, wantedVersion } from './pointer.ts'
import type { Copy, RolloutRules, ServiceSituation, UnitSituation } from './types.ts'

/** A unit, or a global unit on one of its machines. */
export interface Replica {
  readonly unit: StoredUnit
  /** Only for a global unit that is placed. */
  readonly machine: string | undefined
  readonly pointer: Pointer
  readonly wanted: Pointer
  /** Why `wanted` needs a new container. Undefined if the replica is up to date. */
  readonly change: 'file' | 'restart' | 'secret' | undefined
  /** The rules of the wanted revision. */
  readonly rules: RolloutRules
  readonly turn: Turn | undefined
  /** The condition of the container for `pointer`. */
  readonly condition: Condition
  /** A machine on which a healthy container of any revision runs. */
  readonly servesOn: string | undefined
  /** Set if the container for `pointer` has ended and was started again: the time of the last restart. */
  readonly restartedMs: number | undefined
  /** The unit must run on another machine, and its old container still runs. */
  readonly isDisplaced: boolean
  /** The replica has one container, which serves and has no volume. So another machine could take it over. */
  readonly mayMove: boolean
  /** The unit belongs to no project. */
  readonly isNamed: boolean
  /** Scaling down removes the unit. A step sees such a replica only while it is a stand-in (`replica-set.ts`). */
  readonly isSurplus: boolean
}

type ServiceFacts = Pick<ServiceSituation, 'record' | 'rulesOf' | 'restartVersionOf'>

/** Whether a restart for a changed secret would throw work away, or do finished work again. */
export function ignoresSecrets(
  { unit, rules, condition, turn, servesOn }: Replica,
  service: { readonly hasSeveral: boolean; readonly isServing: boolean },
): boolean {
  if (unit.desired !== 'launched') return false
  if (rules.task === 'one-off' || (rules.task === 'job-mode' && service.hasSeveral)) return true
  // A wrong value may have ended the replica in its turn. It must try the next value first.
  if (turn?.mustRun === true && service.hasSeveral) return false
  if (condition.kind === 'exited' || condition.kind === 'completed') return true
  // With `RemainAfterExit=`, a unit is ready although its container has exited.
  if (condition.kind === 'ready') return servesOn === undefined
  return unit.ended !== undefined && !service.isServing
}

export function replicasOfUnit(
  service: ServiceFacts,
  { record: unit, copies, crash, lostMachines, lockedVolume }: UnitSituation,
): Replica[] {
  if (unit === undefined) return []
  const counted = service.record?.kind === 'counted' ? service.record : undefined
  const wanted = wantedPointer(service, unit)
  const rules = service.rulesOf(unit.name, wanted.revision)
  const placed = copies.filter(({ placement }) => placement !== undefined)
  const replicaOn = (machine: string | undefined, own: readonly Copy[]): Replica => {
    const pointer = pointerOf(machine === undefined ? unit : pointerOn(unit, machine))
    const { hash } = pointer
    const placement = machine === undefined ? undefined : own[0]?.placement
    const ended = unit.ended ?? (placement?.hash === hash ? placement.ended : undefined)
    const isOnLostMachine = lostMachines.length > 0
    const hasTurn = machine === undefined || (unit.turn?.machines?.includes(machine) ?? true)
    const turn = hasTurn ? unit.turn : undefined
    const failure = turn?.failure
    return {
      unit,
      machine,
      pointer,
      wanted,
      rules,
      change: changeBetween(pointer, wanted),
      turn,
      condition: conditionOf({
        hash,
        failure,
        ended,
        crash,
        copies: own,
        isOnLostMachine,
        lockedVolume,
      }),
      servesOn: own.find(({ state }) => state !== undefined && hasHealthyContainer(state))?.machine,
      restartedMs: own.find(({ state }) => state?.hash === hash && state.restarts > 0)?.state
        ?.restartedMs,
      isDisplaced: own.some((copy) => copy.placement?.displaced === true),
      mayMove: machine === undefined && own.length === 1 && own.every(servesWithoutVolume),
      isNamed: counted === undefined,
      isSurplus: counted !== undefined && !isReplicaName(unit.name, counted.name, counted.replicas),
    }
  }
  const isGlobal = rules.isGlobal && service.rulesOf(unit.name, unit.revision ?? '').isGlobal
  if (!isGlobal || placed.length === 0) return [replicaOn(undefined, placed)]
  const present = placed.map((copy) => replicaOn(copy.machine, [copy]))
  const isUntried = present.some(needsNewFile) && !present.some(hasProvedItself)
  // A lost machine keeps its turn until another one has proved the new revision, which may have caused the loss.
  const lost = lostMachines
    .filter((machine) => isUntried && unit.turn?.machines?.includes(machine))
    .map((machine) => replicaOn(machine, []))
  return [...present, ...lost.filter(({ change }) => change !== 'file')]
}

/** Only the state `running` says whether the container has a volume. */
const servesWithoutVolume = ({ state }: Copy): boolean =>
  state?.run.state === 'running' &&
  isActive(state) &&
  hasHealthyContainer(state) &&
  state.hasVolume === undefined

function wantedPointer(service: ServiceFacts, unit: StoredUnit): Pointer {
  const version = wantedVersion(service.record, unit)
  const secrets = service
    .rulesOf(unit.name, version.revision)
    // Removing a secret restarts nothing.
    .secrets.map((name) => [name, service.restartVersionOf(name) ?? unit.secrets?.[name]] as const)
  return pointerTo(version, wantedRestart(service.record, unit), secrets)
}

function changeBetween(pointer: Pointer, wanted: Pointer): Replica['change'] {
  if (pointer.revision !== wanted.revision) return 'file'
  if (pointer.restart !== wanted.restart) return 'restart'
  const secrets = Object.entries(wanted.secrets ?? {})
  return secrets.some(([name, at]) => pointer.secrets?.[name] !== at) ? 'secret' : undefined
}

export const unitNameOf = ({ unit }: Replica): string => unit.name
export const isKept = ({ isSurplus }: Replica): boolean => !isSurplus
export const isServing = ({ servesOn }: Replica): boolean => servesOn !== undefined
export const needsNewFile = ({ change }: Replica): boolean => change === 'file'
export const isLaunched = ({ unit }: Replica): boolean => unit.desired === 'launched'

/** Whether the container has exited with 0, and was allowed to. */
export const hasFinished = ({ condition, turn }: Replica): boolean =>
  (condition.kind === 'completed' || condition.kind === 'exited') && turn?.mustRun !== true

/** Whether the replica has the file that it should have, has ended its turn, and does its job. */
export const hasProvedItself = (replica: Replica): boolean =>
  replica.change !== 'file' && replica.turn === undefined && isUp(replica)

/** Whether the replica does its job: it serves, or has finished its work. */
export const isUp = (replica: Replica): boolean =>
  replica.servesOn !== undefined || replica.condition.kind === 'ready' || hasFinished(replica)
