/** Moves each floating address to the machine that `core/network/floating.ts` chooses. */
import { chooseHolder, whyMove } from '../../core/network/floating.ts'
import { floatingAddresses, machines } from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import { type NewEvent, putEvent } from '../cluster-state/events.ts'
import { unchanged } from '../cluster-state/record-access.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { type Controller, type ControllerContext, type LeaderTerm, followViews } from './context.ts'
import { Runner } from './runner.ts'

export function floatingAddressController(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
): Controller {
  const { store, clock } = context
  const retry = { message: 'cannot move a floating address', afterMs: 100 }
  const runner = new Runner(context, leaderTerm, { pass, retry })
  const addressView = new RecordView(floatingAddresses, runner.wake)
  const machineView = new RecordView(machines, runner.wake)
  return { start: () => followViews(context, leaderTerm, [addressView, machineView]) }

  /** Moves one address. The change of its record, by this write or by a competing one, causes the next pass. */
  async function pass(): Promise<void> {
    if (addressView.items.size === 0 || machineView.revision === undefined) return
    const members = new Set(store.knownMembers().map(({ machineId }) => machineId))
    const input = { machines: machineView.values, members, addresses: addressView.values }
    for (const stored of addressView.items.values()) {
      const { address, holder } = stored.value
      const next = chooseHolder(stored.value, input)
      if (next?.id === holder) continue
      const previous = holder === undefined ? undefined : machineView.get(holder)?.value
      const record = {
        v: 1,
        address,
        ...(next && { holder: next.id }),
        sinceMs: clock.wallMs(),
      } as const
      await store.transact({
        compare: [unchanged(stored.key, stored)],
        then: [
          floatingAddresses.put(record, address),
          putEvent(context, eventOf(address, previous, next)),
        ],
        otherwise: [],
        term: leaderTerm.term,
      })
      return
    }
  }
}

function eventOf(
  address: string,
  previous: MachineRecord | undefined,
  next: MachineRecord | undefined,
): NewEvent {
  const cause =
    previous === undefined ? '' : `, because ${previous.name} ${whyMove(previous, address)}`
  if (next === undefined)
    return {
      kind: 'address.unassigned',
      severity: 'alarm',
      message: `no machine holds ${address}${cause}`,
    }
  const message = `${address} moves to ${next.name}${cause}`
  return { kind: 'address.moved', severity: 'info', message, machine: next.id }
}
