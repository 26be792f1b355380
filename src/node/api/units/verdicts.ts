/** Adds a verdict to the rows of units, from their records and from the leader's status of their services. */
import { isActive, isOnLostMachine } from '../../../base/units/run.ts'
import { pointerOn, serviceOf } from '../../../base/units/services.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { Service, ServiceStatus } from '../../../core/records/schemas/service.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { waitsForTurn, wantedVersion } from '../../../core/rollout/pointer.ts'
import { unitVerdictOf } from '../../../core/rollout/unit-verdict.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { VisibleRecords } from '../../workloads/permissions.ts'
import type { UnitRow } from '../response-schemas.ts'
import { filterYielding, groupYielding, mapYielding } from '../../../base/concurrency/parts.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'

interface Pause {
  readonly text: string
  /** The unit at which the update has paused is in its turn. */
  readonly isInTurn: boolean
  /** The store revision of the status. */
  readonly at: number
}

/** Of a global unit, each row on a reachable machine gets a verdict. Of any other unit, one row does. */
export async function withVerdicts(
  context: StoreContext,
  records: VisibleRecords,
  rows: readonly UnitRow[],
): Promise<UnitRow[]> {
  const { units, services, revision: at } = records.visible
  const store = timeSlicedReader(context)
  const statuses = await listRecords(store, keyspace.serviceStatuses, 'local', { at })
  const pauses = new Map(statuses.map((each) => [each.value.service, pauseOf(records, each)]))
  const hasPause = pauses.values().some((pause) => pause !== undefined)
  const only = (name: string) => units.has(name) && pauses.get(serviceOf(name)) !== undefined
  const stored = hasPause ? await listRecords(store, keyspace.units, 'local', { at, only }) : []
  const changedAt = new Map(stored.map(({ value, modRevision }) => [value.name, modRevision]))
  const slices = new TimeSlices(context.clock)
  const undecided = await slices.runToEnd(
    filterYielding(units.values(), (unit) =>
      mayBeRolledBack(services.get(serviceOf(unit.name)), unit),
    ),
  )
  const watched = new Set(
    undecided
      .map(({ name }) => serviceOf(name))
      // A refused rollback pauses the update.
      .filter((service) => pauses.get(service)?.isInTurn !== true),
  )
  const byUnit = await slices.runToEnd(groupYielding(rows, ({ name }) => name))
  const judging = mapYielding(byUnit, ([name, own]): UnitRow[] => {
    const unit = units.get(name)
    const service = services.get(serviceOf(name))
    if (unit === undefined) return own
    const { isGlobal } = unitFileOf(unit)
    const main = own.find(isActive) ?? own[0]
    const pause = pauses.get(serviceOf(name))
    const undone = undoneFor(records, service, unit)
    return own.map((row) => {
      if (isGlobal ? isOnLostMachine(row) : row !== main) return row
      const isInTurn = isInTurnOn(unit, row.machine ?? undefined)
      const isOutdated = (isGlobal ? [row] : own).some((each) => each.isOutdated)
      // A status from before the client's request says nothing about this unit's turn.
      const isHeldUp = waitsForTurn(service, unit, row.machine ?? '')
        ? (pause?.at ?? 0) >= (changedAt.get(name) ?? 0)
        : isInTurn && pause?.isInTurn === true
      const isPending = isOutdated || watched.has(serviceOf(name))
      const verdict = unitVerdictOf(row, {
        isPending,
        isInTurn,
        pause: isHeldUp ? pause?.text : undefined,
      })
      return { ...row, verdict: { ...verdict, ...(undone && { undone }) } }
    })
  })
  return (await slices.runToEnd(judging)).flat()
}

const isInTurnOn = ({ turn }: UnitRecord, machine = ''): boolean =>
  turn?.from !== undefined && (turn.machines?.includes(machine) ?? true)

/** Undefined too if a client has since asked for a new container in place of the one that has failed. */
function pauseOf(
  { all, isVisible, redactOthers }: VisibleRecords,
  { value: { service, phase, waitsFor }, modRevision }: Stored<ServiceStatus>,
): Pause | undefined {
  if (phase !== 'paused' || (waitsFor?.kind !== 'failure' && waitsFor?.kind !== 'operator'))
    return undefined
  const { unit: name, machine = '', hash, reason } = waitsFor
  const unit = all.units.get(name)
  // Without a hash, the update waits for a unit that was stopped or destroyed.
  if (unit?.desired !== 'launched' ? hash !== '' : pointerOn(unit, machine).hash !== hash)
    return undefined
  if (unit && waitsForTurn(all.services.get(service), unit, machine)) return undefined
  const where = isVisible(name) ? `${name}: ${redactOthers(reason)}` : 'another unit'
  const text = `the update has paused at ${where}`
  return { text, isInTurn: unit !== undefined && isInTurnOn(unit, machine), at: modRevision }
}

function mayBeRolledBack(service: Service | undefined, unit: UnitRecord): boolean {
  const entry = service?.kind === 'named' ? service.history.at(-1) : undefined
  return (
    unit.desired === 'launched' &&
    unit.turn?.from !== undefined &&
    unit.turn.hasOtherCause === undefined &&
    unit.revision === entry?.version.revision &&
    entry?.cause !== 'automatic-rollback' &&
    unitFileOf(unit).update?.rollsBack === true
  )
}

/** The revision that an automatic rollback has undone, unless the unit still wants it. */
function undoneFor(
  { isVisible, redactOthers }: VisibleRecords,
  service: Service | undefined,
  unit: UnitRecord,
): { readonly revision: string; readonly cause: string } | undefined {
  const history = service?.kind === 'named' ? service.history : []
  const revision = history.at(-2)?.version.revision
  const failure = history.at(-1)?.failure
  if (!failure || revision === undefined || wantedVersion(service, unit).revision === revision)
    return undefined
  const cause = isVisible(failure.unit)
    ? `${failure.unit} has failed: ${redactOthers(failure.reason)}`
    : 'another unit has failed'
  return { revision, cause }
}
