/** Finds a node on the link of a machine, and lets it send the Wake-on-LAN packets. */
import type { MachineId } from '../../base/ids.ts'
import { nearestFirst } from '../../core/netboot/wake.ts'
import { bindingsByMachine } from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas.ts'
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
 * Sends Wake-on-LAN packets from that machine, and resolves with the links on which it sent them: none if the
 * sleeping machine is on another link. Rejects with JGD_MACHINE_UNREACHABLE.
 */
export type WakeFrom = (machine: MachineId, target: WakeTarget) => Promise<readonly string[]>

/** Adds the addresses that boot nodes have given to these network cards to `known`. */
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

/** Undefined when no ready node among `all` is on the link of the machine. */
export async function sendWake(
  context: { readonly wakeFrom: WakeFrom; readonly log: Log },
  all: readonly MachineRecord[],
  target: WakeTarget,
): Promise<{ readonly sender: string; readonly links: readonly string[] } | undefined> {
  const ready = all.filter(({ status }) => status === 'ready')
  const nodes = nearestFirst(ready, target.addresses)
  // The records do not contain all addresses of a node. So if the nearest node is not on the link, any other node may be.
  for (const receivers of [nodes.slice(0, 1), nodes.slice(1)]) {
    const answers = await askMachines(context, receivers, (id) => context.wakeFrom(id, target))
    for (const { machine, answer: links = [] } of answers) {
      if (links.length > 0) return { sender: machine.name, links }
    }
  }
  return undefined
}
