/** The two ways to switch a machine on: its BMC if it has one that works, and otherwise Wake-on-LAN. */
import { isJangadaError, type JangadaError } from '../../base/errors.ts'
import { withoutBmcDetails } from '../../base/machines/bmc.ts'
import { type WakeReport, whyNotWakeable } from '../../core/power/stays-on.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { AskBmc } from './bmc-calls.ts'
import { type Bmc, bmcOf } from './bmcs.ts'
import { sendWake, type WakeTarget } from './send-wake.ts'

export interface SwitchTarget extends WakeTarget {
  readonly bmc: Bmc | undefined
  /** Undefined if the machine has never registered. */
  readonly record: MachineRecord | undefined
}

/** With neither `bmc` nor `sender`, nothing was sent. */
export interface SwitchResult {
  readonly bmc?: 'switched-on' | 'was-on'
  readonly bmcError?: JangadaError
  /** The node that has sent Wake-on-LAN packets on `links`. */
  readonly sender?: MachineRecord
  readonly links?: readonly string[]
}

/** For `catch`: makes a failure of a BMC or of the call a value. */
export const asResult = (error: unknown): JangadaError => {
  if (isJangadaError(error)) return error
  throw error
}

/** `senders`: the nodes that may send Wake-on-LAN packets, in the order in which they are asked. */
export async function switchOn(
  context: Parameters<typeof sendWake>[0] & { readonly askBmc: AskBmc },
  { bmc, record, macs, addresses }: SwitchTarget,
  senders: readonly MachineRecord[],
): Promise<SwitchResult> {
  const answer = bmc && (await context.askBmc(bmc, 'on', record).catch(asResult))
  if (answer && !isJangadaError(answer)) return { bmc: answer.isOn ? 'was-on' : 'switched-on' }
  const sent = macs.length > 0 ? await sendWake(context, senders, { macs, addresses }) : {}
  return { ...sent, ...(answer && { bmcError: answer }) }
}

/**
 * Why a running machine should not be switched off, as in `whyNotWakeable`. Its BMC counts only if it answers now, and
 * says that the machine is on. `readMachines` is called last, so that the result rests on current records.
 */
export async function findWakeObstacle(
  { askBmc, bmcs }: { readonly askBmc: AskBmc; readonly bmcs: readonly Bmc[] },
  machine: MachineRecord,
  report: WakeReport,
  readMachines: () => Promise<readonly MachineRecord[]>,
): Promise<string | undefined> {
  const bmc = bmcOf(bmcs, machine.id)
  const answer = bmc && (await askBmc(bmc, 'status').catch(asResult))
  const withBmc = new Set(bmcs.flatMap((each) => each.machine ?? []))
  if (isJangadaError(answer) || answer?.isOn === false) withBmc.delete(machine.id)
  const why = whyNotWakeable(machine, await readMachines(), report, withBmc)
  return why && isJangadaError(answer) ? `${why}, and ${withoutBmcDetails(answer).message}` : why
}
