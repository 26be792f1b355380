/** Finds a node on the same network link as the machine to wake, and asks that node to send the Wake-on-LAN packets. */
import type { MachineId } from '../../base/ids.ts'
import { WakeSenders } from '../../core/power/wake-senders.ts'
import { bindingsByMachine } from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { Log } from '../../ports/log.ts'
import { askMachines } from '../cluster-state/ask-machines.ts'
import { listRecords } from '../cluster-state/follow.ts'
import type { RecordReader } from '../cluster-state/record-access.ts'

export interface WakeTarget {
  readonly macs: string[]
  /** Addresses of the machine. They reveal which link it is on. */
  readonly addresses: string[]
}

/**
 * Sends Wake-on-LAN packets from `machine`, and resolves with the links that it used. The list is empty if `machine`
 * shares no link with `target`. Rejects with JGD_MACHINE_UNREACHABLE.
 */
export type SendWakeOnLanFrom = (
  machine: MachineId,
  target: WakeTarget,
) => Promise<readonly string[]>

/** The target's addresses are `known`, plus those that boot nodes have assigned to `macs`. */
export async function readWakeTarget(
  store: RecordReader,
  macs: readonly string[],
  known: readonly string[],
): Promise<WakeTarget> {
  const found = await Promise.all(
    macs.map((mac) => listRecords(store, bindingsByMachine, 'local', { under: [mac] })),
  )
  const bound = found.flat().map(({ value }) => value.address)
  return { macs: [...macs], addresses: [...new Set([...bound, ...known])] }
}

export const readySenders = (all: readonly MachineRecord[]): WakeSenders<MachineRecord> =>
  new WakeSenders(all.filter(({ status }) => status === 'ready'))

/** The number of nodes that are asked together after the first one has failed. */
const batchSize = 8

/** Asks `nodes` in order until one has sent the packets. Undefined if no node is on the target's link. */
export async function sendWake(
  context: { readonly sendWakeOnLanFrom: SendWakeOnLanFrom; readonly log: Log },
  nodes: readonly MachineRecord[],
  target: WakeTarget,
): Promise<{ readonly sender: MachineRecord; readonly links: readonly string[] } | undefined> {
  // The records do not contain all addresses of a node. So if the nearest node is not on the link, another node may be.
  for (let start = 0, end = 1; start < nodes.length; start = end, end += batchSize) {
    const batch = nodes.slice(start, end)
    const responses = await askMachines(context, batch, (id) =>
      context.sendWakeOnLanFrom(id, target),
    )
    for (const { machine, response: links = [] } of responses) {
      if (links.length > 0) return { sender: machine, links }
    }
  }
  return undefined
}
