/**
 * Removes a machine from the cluster. Its status becomes `left` when other members have copies of all its blobs
 * (uploaded files, built images and job data), and other machines have its volumes and standby copies.
 * Then its remaining units move to other machines, and another machine
 * replaces it as voter. Once the machine has no units and is no longer a Raft member, its key is revoked. The client
 * repeats the request until the response has `isDone: true`. If the client stops earlier, the leader revokes the key
 * (`leader/housekeeping.ts`).
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import { isHostPathsVolume } from '../../../base/units/resources.ts'
import {
  admissions,
  generationOf,
  machines,
  volumeSets,
  votingPreferences,
} from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import {
  type ClusterRecords,
  noUnits,
  readCluster,
  readClusterWithFiles,
} from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  forgetUnitsOn,
  hasReplacedOldFile,
  needsAgentReport,
  revocationOf,
} from '../../cluster-state/left-machines.ts'
import {
  commitAndAwaitApplied,
  decideAndCommit,
  type Decision,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { MemberRow, UnregisteredMachine } from '../response-schemas.ts'
import { type LeaveResponse, leaveResponseSchema } from '../operation-response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { findMachine, isNamedBy } from './find-machine.ts'
import { listUnregistered } from './unregistered.ts'
import { readPreferences, requireReplacement } from '../members/members.ts'
import { memberRows, unitsToMove } from '../rows.ts'
import { type Route, route } from '../route.ts'

const leaveSchema = Type.Object({
  force: Type.Optional(
    Type.Boolean({
      description:
        'Leave even if some units have not moved yet, the machine is lost, or the cluster would tolerate fewer failures afterwards.',
    }),
  ),
  isOff: Type.Optional(
    Type.Boolean({
      description:
        'Confirms that the machine is switched off. Its units with Fencing=stop then ' +
        'start elsewhere, even if it has not reported that they stopped.',
    }),
  ),
})
type LeaveRequest = Type.Static<typeof leaveSchema>

export const leaveRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/machines/:id/leave',
    access: 'admin',
    schema: {
      operationId: 'removeMachine',
      summary: 'Removes a machine; repeat the request until isDone is true',
      body: leaveSchema,
      responses: { 200: leaveResponseSchema },
    },
    handler: ({ params: { id }, body }) => {
      // A machine that removes itself does not wait for the write to be applied: it cannot read from the cluster once
      // its key is revoked.
      const commit = id === context.machineId ? decideAndCommit : commitAndAwaitApplied
      return commit(context.store, () => decideLeave(context, id, body))
    },
  }),
]

async function decideLeave(
  context: ApiContext,
  machineText: string,
  request: LeaveRequest,
): Promise<Decision<LeaveResponse>> {
  const records = await readClusterWithFiles(context, 'linearizable')
  const rows = memberRows(records, await context.store.view())
  const unregistered = await findUnregistered(context, records, machineText)
  if (unregistered !== undefined) {
    const { id, name } = unregistered
    const isMember = rows.some(({ machineId }) => machineId === id)
    return {
      value: { id, name, status: 'left', units: 0, isMember, isDone: true },
      // The machine may register meanwhile.
      compare: [unchanged(machines.key(id), undefined)],
      then: revocationOf(context, unregistered, 'none'),
    }
  }
  const machine = findLeavingMachine(records, machineText)
  if (machine.status === 'left') return decideRevocation(context, records, machine, rows, request)
  const { force = false } = request
  await requireMayLeave(context, records, machine, rows, { force })
  if (!force) {
    requireDrained(records, machine)
    const blobs = await countUncopiedBlobs(context, records, machine, rows)
    const copies = await countCopiesToReplace(context, records, machine)
    if (blobs + copies > 0) {
      const waits = { ...(blobs > 0 && { blobs }), ...(copies > 0 && { copies }) }
      const value = { ...responseOf(machine, unitsOn(records, machine), rows), ...waits }
      return { value, compare: [], then: [] }
    }
  }
  const stored = await readRecord(context.store, machines, machine.id)
  const { drain: _drain, power: _power, ...rest } = machine
  const record: MachineRecord = {
    ...rest,
    status: 'left',
    statusSinceMs: context.clock.wallMs(),
    ...(machine.status === 'lost' && { silent: true }),
  }
  const message = `${machine.name} is leaving the cluster: its units are being stopped`
  const event = { kind: 'machine.leaving', severity: 'info', message, machine: machine.id } as const
  return {
    // The key is still valid, even if the machine has no units and is not a member. The next request revokes the key.
    value: responseOf(record, unitsOn(records, record), rows),
    compare: [unchanged(machines.key(machine.id), stored)],
    then: [
      machines.put(record, machine.id),
      votingPreferences.put(
        { v: 1, machineId: machine.id, preference: 'worker', setMs: record.statusSinceMs },
        machine.id,
      ),
      // Check `stored`, not `machine`: the machine may have woken since `records` was read.
      ...(stored && wasSwitchedOff(stored.value) ? forgetUnitsOn(machine.id) : []),
      putEvent(context, event),
    ],
  }
}

/** A key that has no machine record. It can claim the name of a machine, so only its full id goes before the machines. */
async function findUnregistered(
  { store }: ApiContext,
  records: ClusterRecords,
  text: string,
): Promise<UnregisteredMachine | undefined> {
  if (records.machines.has(text)) return undefined
  const all = (await listUnregistered(store, records)).filter(({ id }) => !records.machines.has(id))
  const namesMachine = records.machines.values().some((each) => isNamedBy(each, text))
  const [found, other] = all.filter((each) => !namesMachine && isNamedBy(each, text))
  return all.find(({ id }) => id === text) ?? (other === undefined ? found : undefined)
}

/** Also finds a machine that has the status `left`: by its id, or by its name if no other machine has that name. */
function findLeavingMachine(records: ClusterRecords, text: string): MachineRecord {
  const [named, namesake] = [...records.machines.values()].filter(({ name }) => name === text)
  const hasLeft = named?.status === 'left' && namesake === undefined
  return records.machines.get(text) ?? (hasLeft ? named : findMachine(records, text))
}

/** Whether the cluster itself has switched the machine off. Its units are then known to have stopped. */
const wasSwitchedOff = ({ status, power }: MachineRecord): boolean =>
  status === 'lost' && power?.bootId !== undefined

/**
 * Checks that a machine may leave, before it is drained. Throws the errors that the leave request would get after the
 * drain.
 */
export async function checkLeave(context: ApiContext, machineText: string): Promise<void> {
  const records = await readCluster(context.store, 'linearizable', noUnits)
  const rows = memberRows(records, await context.store.view())
  await requireMayLeave(context, records, findMachine(records, machineText), rows, { force: false })
}

/** Throws JGD_CONFLICT. */
async function requireMayLeave(
  context: ApiContext,
  records: ClusterRecords,
  machine: MachineRecord,
  rows: readonly MemberRow[],
  { force }: { readonly force: boolean },
): Promise<void> {
  const { id, name, status } = machine
  const voters = rows.filter(({ role }) => role === 'voter')
  const isVoter = voters.some(({ machineId }) => machineId === id)
  const otherVoters = voters.filter(
    ({ machineId }) => machineId !== id && records.machines.get(machineId)?.status === 'ready',
  )
  if (otherVoters.length === 0) {
    throw new JangadaError('JGD_CONFLICT', `${name} is the only voter and cannot leave`, {
      hint: 'make another machine a voter first: jangada cluster member promote MACHINE',
    })
  }
  if (force) return
  if (status === 'lost' && !wasSwitchedOff(machine)) throw mayStillRunError(name)
  if (isVoter)
    requireReplacement(records, machine, voters.length, await readPreferences(context.store))
}

function requireDrained(records: ClusterRecords, machine: MachineRecord): void {
  const volume = records.volumes.find(
    (each) =>
      each.machine === machine.id && each.state !== 'missing' && !isHostPathsVolume(each.name),
  )
  if (volume !== undefined && machine.drain?.volumes !== 'none') {
    throw new JangadaError('JGD_CONFLICT', `${machine.name} still has volume ${volume.name}`, {
      hint: `"jangada machine drain ${shellSafeMachineName(machine)}" moves it; --keep-volumes leaves it behind`,
    })
  }
  const remainingUnits = unitsToMove(records, machine.id)
  if (remainingUnits === 0) return
  throw new JangadaError(
    'JGD_CONFLICT',
    `${machine.name} still has units that have not moved yet (${remainingUnits})`,
    {
      hint: `run "jangada machine drain ${shellSafeMachineName(machine)}" first, or use --force to stop the units there before they start elsewhere`,
    },
  )
}

/**
 * Counts the volumes whose standby the machine still is. The leader removes a drained standby once its replacement has a
 * copy. Throws JGD_CONFLICT if that cannot happen.
 */
async function countCopiesToReplace(
  { store }: ApiContext,
  { machines: all, volumes }: ClusterRecords,
  { id, name, drain }: MachineRecord,
): Promise<number> {
  const sets = await listRecords(store, volumeSets, 'local')
  const held = sets.flatMap(({ value }) => (value.standbys.includes(id) ? value : []))
  for (const { owner, shortage, volumes: names } of held) {
    const refuse = (problem: string, remedy: string): never => {
      const message = `${name} has a copy of volume ${names[0]}, ${problem}`
      throw new JangadaError('JGD_CONFLICT', message, {
        hint: `${remedy}; --force gives the copy up`,
      })
    }
    const isMissing = volumes.some((each) => names.includes(each.name) && each.state === 'missing')
    if (isMissing || all.get(owner)?.status !== 'ready')
      refuse('which is unavailable', `bring it back, or run "jangada volume failover ${names[0]}"`)
    if (drain === undefined) refuse('and is not drained', 'drain it first')
    if (shortage !== undefined)
      refuse(
        `and no machine can take it over: ${shortage}`,
        'add a machine, or ask for fewer copies',
      )
  }
  return held.flatMap((set) => set.volumes).length
}

/** Counts the blobs that the machine has, and that no ready member has copied yet. */
async function countUncopiedBlobs(
  { blobs }: ApiContext,
  records: ClusterRecords,
  { id, status }: MachineRecord,
  rows: readonly MemberRow[],
): Promise<number> {
  // A machine that is switched off cannot send its blobs, so waiting would not help.
  if (status !== 'ready') return 0
  const stayingMembers = rows
    .map(({ machineId }) => machineId)
    .filter((each) => each !== id && records.machines.get(each)?.status === 'ready')
  return (await blobs?.findOnlyOn(id, stayingMembers))?.size ?? 0
}

const mayStillRunError = (name: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', `${name} is lost, and its containers may still be running`, {
    hint: 'make sure that the machine is switched off, and use --force',
  })

/**
 * Revokes the key of a machine with the status `left`, as soon as its containers and its Raft member are gone. A lost
 * machine cannot report its containers, so this throws JGD_CONFLICT until an operator confirms with `force` that they
 * are gone. With `force`, revocation does not wait for reports from a machine that is silent or has no key. On that
 * machine, units with `Fencing=stop` then keep their placements until a leave request sets `isOff`.
 */
async function decideRevocation(
  context: ApiContext,
  records: ClusterRecords,
  machine: MachineRecord,
  rows: readonly MemberRow[],
  { force = false, isOff = false }: LeaveRequest,
): Promise<Decision<LeaveResponse>> {
  const { id, name, silent } = machine
  const units = unitsOn(records, machine, force)
  if (silent === true && !force && units.size > 0) throw mayStillRunError(name)
  const value = responseOf(machine, units, rows)
  const admission = await readRecord(context.store, admissions, id)
  // A machine that still sends heartbeats is not off, even if the request sets `isOff`. It needs its key to report that
  // its units have stopped.
  const canReport = silent !== true && admission !== undefined
  const unreported = force && !canReport ? countAwaitingReport(records, id) : 0
  if (value.isMember || units.size > unreported) return { value, compare: [], then: [] }
  const remaining = isOff ? 0 : unreported
  const stored = await readRecord(context.store, machines, id)
  // The machine has just joined again, and may have new placements.
  if (stored?.value.status !== 'left') return { value, compare: [], then: [] }
  return {
    value: { ...value, units: remaining, isDone: true },
    compare: [unchanged(stored.key, stored), unchanged(admissions.key(id), admission)],
    then: [
      ...(admission ? revocationOf(context, machine, remaining > 0 ? 'fenced' : 'none') : []),
      ...(isOff ? forgetUnitsOn(id) : []),
    ],
  }
}

/** The units that might still be running on the machine. */
function unitsOn(
  records: ClusterRecords,
  { id, silent }: MachineRecord,
  force = false,
): Set<string> {
  const placed = records.placements.map(({ value }) => value)
  // A silent machine cannot report that it has stopped its units, so `force` does not wait for that.
  const unconfirmed = force && silent ? [] : [...records.states.values(), ...records.leaving]
  const here = [...placed, ...unconfirmed].filter(({ machine }) => machine === id)
  return new Set(here.map(({ unit }) => unit))
}

/** Counts the `Fencing=stop` units that cannot start elsewhere until the machine's agent reports them as stopped. */
function countAwaitingReport(records: ClusterRecords, id: string): number {
  return records.placements.filter((placement) => {
    const { machine, unit, hash } = placement.value
    const state = records.states.get(`${machine}/${unit}`)
    const current = state?.generation === generationOf(placement) ? state : undefined
    const isReleased = current?.released === true && placement.value.fence?.leaving === true
    return (
      machine === id &&
      !isReleased &&
      needsAgentReport(placement.value, hasReplacedOldFile(current, hash))
    )
  }).length
}

function responseOf(
  { id, name, status }: MachineRecord,
  units: ReadonlySet<string>,
  rows: readonly MemberRow[],
): LeaveResponse {
  const isMember = rows.some(({ machineId }) => machineId === id)
  return { id, name, status, units: units.size, isMember, isDone: false }
}
