/** Shared by `drain` and `leave`: requests a drain and waits until it ends. */
import { isJangadaError } from '../../../base/errors.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import {
  reasonsByMachine,
  staysForResultText,
  staysToFinishText,
} from '../../../base/text/reasons.ts'
import type { MachineDetails, UnitRow, WhyResponse } from '../../../node/api/response-schemas.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import { countText, durationText } from '../format.ts'
import type { NodeClient } from '../node-client.ts'
import { remedyLines } from '../units/remedies.ts'

const pollMs = 500
/** When no unit has left the machine within this time, the command prints why the remaining units stay. */
export const stuckMs = 10_000
/** Limits on the number of units that are examined, and on the number of reasons that are printed. */
const requestsMax = 20
const reasonsMax = 5

interface DrainRequest {
  /** Undefined means no time limit. */
  readonly deadlineMs: number | undefined
  /**
   * True if the machine is to leave the cluster after the drain. If the machine may not leave, the request is refused
   * before the drain begins.
   */
  readonly leavesCluster?: boolean
}

export const requestDrain = (
  node: NodeClient,
  machine: string,
  { deadlineMs, leavesCluster = false }: DrainRequest,
): Promise<{ id: string; name: string }> =>
  node.drainMachine(machine, {
    ...(deadlineMs === undefined ? {} : { deadlineMs }),
    ...(leavesCluster && { leaves: leavesCluster }),
  })

export async function findMachine(node: NodeClient, id: string): Promise<MachineDetails> {
  const { machines } = await node.listMachines()
  const machine = machines.find((each) => each.id === id)
  if (machine === undefined) throw usageError('the machine has left the cluster')
  return machine
}

/**
 * Waits until the machine has no units to move. Resolves with false if the wait was interrupted, if the drain was
 * cancelled, or if the machine is lost and the deadline has passed.
 */
export async function waitForDrain(
  { environment, json = false }: GlobalArguments,
  node: NodeClient,
  id: string,
): Promise<boolean> {
  const { stderr, monotonicMs, sleep, signal } = environment
  const print = (line: string): void => {
    if (!json) environment.printLines(`${line}\n`)
  }
  const startedMs = monotonicMs()
  let reported = ''
  let changedMs = startedMs
  let hasExplained = false
  for (;;) {
    const machine = await findMachine(node, id)
    const { name, drain, unitsToMove, status } = machine
    const nowMs = monotonicMs()
    if (drain === null) {
      stderr(`the drain of ${name} was cancelled; the machine accepts units again\n`)
      return false
    }
    if (unitsToMove === 0) {
      print(`${name} is drained`)
      return true
    }
    const limitMs = (drain.deadlineMs ?? Infinity) - drain.sinceMs
    if (status === 'lost' && nowMs - startedMs >= limitMs) {
      stderr([
        `${name} is lost and still has ${countText(unitsToMove, 'unit')}`,
        `next: if it does not come back: jangada machine rm ${shellSafeMachineName(machine)} --force`,
      ])
      return false
    }
    if (progressText(machine) !== reported) {
      reported = progressText(machine)
      print(`${name}: ${reported}`)
      changedMs = nowMs
      hasExplained = false
    } else if (!json && !hasExplained && nowMs - changedMs >= stuckMs) {
      hasExplained = true
      for (const line of await remainingUnits(node, id)) print(`  ${line}`)
      const limit = drain.deadlineMs === undefined ? '; --deadline limits the time' : ''
      print(`waiting for these units${limit}. Ctrl-C stops waiting; the drain continues`)
    }
    if (signal.aborted) {
      stderr([
        'interrupted; the drain continues',
        `next: to cancel it: jangada machine undrain ${shellSafeMachineName(machine)}`,
      ])
      return false
    }
    await sleep(pollMs)
  }
}

/** For example `2 units to move, 1 job instance to finish`. */
function progressText({ unitsToMove, jobInstances, drain, status }: MachineDetails): string {
  const finishing = status === 'ready' ? jobInstances : 0
  const moving = `${countText(unitsToMove - finishing, 'unit')} to move`
  if (finishing === 0) return moving
  const limit =
    drain?.jobsDeadlineMs === undefined
      ? ''
      : ` within ${durationText(drain.jobsDeadlineMs - drain.sinceMs)}`
  const instances = `${countText(finishing, 'job instance')} to finish${limit}`
  return finishing === unitsToMove ? instances : `${moving}, ${instances}`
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
  { name, active }: UnitRow,
): Promise<string | undefined> {
  try {
    if ((await node.getUnit(name)).isGlobal) return undefined
    const { machines } = await node.explainUnit(name)
    const drainedMachine = machines.find((machine) => machine.id === id)
    if (active === 'deactivating' || drainedMachine?.verdict !== 'placed') return 'it is stopping'
    if (drainedMachine.reason === staysForResultText) return staysForResultText
    if (drainedMachine.reason.startsWith(staysToFinishText)) return staysToFinishText
    return otherMachinesText(machines.filter((machine) => machine.id !== id))
  } catch (error) {
    // The unit is destroyed, but its container is not removed yet.
    if (isJangadaError(error, 'JGD_UNIT_UNKNOWN')) return 'it is stopping'
    throw error
  }
}

function otherMachinesText(others: WhyResponse['machines']): string {
  const next = others.find(({ verdict }) => verdict !== 'refused')
  if (next !== undefined) return `it waits until its replacement runs on ${next.name}`
  if (others.length === 0) return 'there is no other machine'
  return [reasonsByMachine(others), ...remedyLines(others).slice(0, 1)].join('; ')
}
