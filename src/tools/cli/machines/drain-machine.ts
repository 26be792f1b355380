/** Shared by `drain` and `leave`: requests a drain and waits until it ends. */
import { isJangadaError } from '../../../base/errors.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import { reasonsByMachine, staysUntilTexts } from '../../../base/text/reasons.ts'
import type {
  MachineDetails,
  UnitRow,
  VolumeRow,
  WhyResponse,
} from '../../../node/api/response-schemas.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import { countText, durationText } from '../format.ts'
import { ProgressLine } from '../jobs/progress.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { remedyLines } from '../units/remedies.ts'
import { awaitUnits, isRunning, phaseText } from '../volumes/operation.ts'
import { announceMoves, volumesOn, whyVolumeStays } from './drain-volumes.ts'
import { printPrediction } from './what-if.ts'

const pollMs = 500
/** When no unit has left the machine within this time, the command prints why the remaining units stay. */
export const stuckMs = 10_000
/** Limits on the number of units that are examined, and on the number of reasons that are printed. */
const requestsMax = 20
const reasonsMax = 5

type DrainArguments = GlobalArguments & {
  /** Undefined means no time limit. */
  readonly deadline?: number | undefined
  readonly 'keep-volumes'?: boolean | undefined
}

interface Drain {
  readonly id: string
  readonly name: string
  /** The units that stop while their volumes move. */
  readonly restarting: readonly string[]
}

/** With `leaves`, the request is refused before the drain begins if the machine may not leave the cluster. */
export async function requestDrain(
  args: DrainArguments,
  machine: string,
  { leaves = false } = {},
): Promise<Drain> {
  const { deadline: deadlineMs, 'keep-volumes': keepsVolumes = false } = args
  const volumes = keepsVolumes ? 'none' : 'all'
  await printPrediction(args, { machine: [machine], drain: volumes, leaves })
  const restarting = keepsVolumes ? [] : await announceMoves(args, machine)
  const { id, name } = await openNode(args).drainMachine(machine, {
    volumes,
    ...(deadlineMs === undefined ? {} : { deadlineMs }),
    ...(leaves && { leaves }),
  })
  return { id, name, restarting }
}

export async function findMachine(node: NodeClient, id: string): Promise<MachineDetails> {
  const { machines } = await node.listMachines()
  const machine = machines.find((each) => each.id === id)
  if (machine === undefined) throw usageError('the machine has left the cluster')
  return machine
}

/**
 * Waits until the machine has no units and volumes to move. Resolves with false if the wait was interrupted, if the drain
 * was cancelled, if it cannot finish any more, or if a unit does not start with its moved volume.
 */
export async function waitForDrain(
  args: GlobalArguments,
  { id, restarting }: Drain,
): Promise<boolean> {
  const { environment, json = false } = args
  const { monotonicMs, sleep, signal } = environment
  const node = openNode(args)
  const line = new ProgressLine(environment)
  const print = (text: string): void => {
    line.clear()
    if (!json) environment.printLines(`${text}\n`)
  }
  const startedMs = monotonicMs()
  let reported = ''
  let changedMs = startedMs
  let hasExplained = false
  for (;;) {
    const machine = await findMachine(node, id)
    const { name, drain, unitsToMove } = machine
    const volumes = drain?.volumes === 'all' ? await volumesOn(args, id) : []
    const nowMs = monotonicMs()
    if (drain !== null && unitsToMove + volumes.length === 0) {
      print(`${name} is drained`)
      return awaitUnits(args, restarting)
    }
    const failure = failureOf(machine, volumes, nowMs - startedMs, signal.aborted)
    if (failure !== undefined) {
      line.print(failure)
      return false
    }
    const moving = volumes.find(({ operation }) => operation && isRunning(operation))
    if (moving !== undefined) {
      changedMs = nowMs
      hasExplained = false
    }
    if (progressText(machine, volumes.length) !== reported) {
      reported = progressText(machine, volumes.length)
      print(`${name}: ${reported}`)
      changedMs = nowMs
      hasExplained = false
    } else if (!json && !hasExplained && nowMs - changedMs >= stuckMs) {
      hasExplained = true
      const staying = volumes.flatMap((volume) => whyVolumeStays(volume) ?? [])
      for (const text of [...(await remainingUnits(node, id)), ...staying]) print(`  ${text}`)
      const what = unitsToMove > 0 ? 'units' : 'volumes'
      const limit = drain?.deadlineMs === undefined ? '; --deadline limits the time' : ''
      const keep = volumes.length > 0 ? '; --keep-volumes leaves the volumes' : ''
      print(`waiting for these ${what}${limit}${keep}. Ctrl-C stops waiting; the drain continues`)
    }
    if (moving?.operation && !json)
      line.show(`volume ${moving.name}: ${phaseText(moving.operation)}`)
    await sleep(pollMs)
  }
}

/** Why the wait ends although something is left on the machine. */
function failureOf(
  machine: MachineDetails,
  volumes: readonly VolumeRow[],
  waitedMs: number,
  isInterrupted: boolean,
): string[] | undefined {
  const { name, drain, unitsToMove, status } = machine
  const argument = shellSafeMachineName(machine)
  if (drain === null) return [`the drain of ${name} was cancelled; the machine accepts units again`]
  if (isInterrupted)
    return [
      'interrupted; the drain continues',
      `next: to cancel it: jangada machine undrain ${argument}`,
    ]
  const isLate = waitedMs >= (drain.deadlineMs ?? Infinity) - drain.sinceMs
  if (unitsToMove > 0) {
    if (status !== 'lost' || !isLate) return undefined
    return [
      `${name} is lost and still has ${countText(unitsToMove, 'unit')}`,
      `next: if it does not come back: jangada machine rm ${argument} --force`,
    ]
  }
  const reasons = volumes.flatMap((volume) => whyVolumeStays(volume) ?? [])
  if (reasons.length < volumes.length || (status === 'ready' && !isLate)) return undefined
  return [...reasons, 'next: to leave the volumes there, add --keep-volumes']
}

/** For example `2 units to move, 1 job instance to finish`. */
function progressText(
  { unitsToMove, jobInstances, drain, status }: MachineDetails,
  volumes: number,
): string {
  const finishing = status === 'ready' ? jobInstances : 0
  const andVolumes = volumes === 0 ? '' : ` and ${countText(volumes, 'volume')}`
  const moving = `${countText(unitsToMove - finishing, 'unit')}${andVolumes} to move`
  if (finishing === 0) return moving
  const limit =
    drain?.jobsDeadlineMs === undefined
      ? ''
      : ` within ${durationText(drain.jobsDeadlineMs - drain.sinceMs)}`
  const instances = `${countText(finishing, 'job instance')} to finish${limit}`
  return finishing === unitsToMove + volumes ? instances : `${moving}, ${instances}`
}

/** Lists the units that remain on a draining machine, each with the reason why it stays. */
export async function remainingUnits(node: NodeClient, id: string): Promise<string[]> {
  const { units } = await node.listUnits()
  const lines: string[] = []
  for (const row of units.filter(({ machine }) => machine === id).slice(0, requestsMax)) {
    const reason = await reasonUnitStays(node, id, row)
    if (reason !== undefined) lines.push(`${row.name}: ${reason}`)
    if (lines.length === reasonsMax) break
  }
  return lines
}

/** The reason why a unit stays on the machine. Undefined for a global unit: a drain does not wait for it. */
async function reasonUnitStays(
  node: NodeClient,
  id: string,
  { name, run }: UnitRow,
): Promise<string | undefined> {
  try {
    if ((await node.getUnit(name)).isGlobal) return undefined
    const { machines } = await node.explainUnit(name)
    const drainedMachine = machines.find((machine) => machine.id === id)
    if (run.state === 'stopping' || drainedMachine?.verdict !== 'placed') return 'it is stopping'
    if (drainedMachine.staysUntil !== undefined) return staysUntilTexts[drainedMachine.staysUntil]
    return otherMachinesText(machines.filter((machine) => machine.id !== id))
  } catch (error) {
    // The unit is destroyed, but its container is not removed yet.
    if (isJangadaError(error, 'JGD_UNIT_UNKNOWN')) return 'it is stopping'
    throw error
  }
}

function otherMachinesText(others: WhyResponse['machines']): string {
  const next = others.find(({ verdict }) => verdict === 'placed')
  if (next !== undefined) return `it waits until its replacement runs on ${next.name}`
  if (others.some(({ verdict }) => verdict === 'possible'))
    return 'it waits until its replacement is placed'
  if (others.length === 0) return 'there is no other machine'
  return [reasonsByMachine(others), ...remedyLines(others).slice(0, 1)].join('; ')
}
