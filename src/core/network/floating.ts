/**
 * Decides which machine holds a floating address. The leader chooses the holder. A holder that is cut off from the
 * leader keeps the address, unless another machine answers for it. Two holders harm no data, so there is no fence.
 */
import { toHex } from '../../base/encoding/bytes.ts'
import {
  ipv4ToBytes,
  isHostIn,
  parseIpv4,
  parseSubnet,
  unspecified,
} from '../../base/network/ipv4.ts'
import type { FloatingAddressRecord } from '../records/schemas/floating-address.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'

export function isHostOfSubnet(subnet: string, address: string): boolean {
  const parsed = parseSubnet(subnet)
  return parsed !== undefined && isHostIn(parsed, parseIpv4(address) ?? unspecified)
}

/** Why the machine cannot hold the address. The text follows the machine's name. */
function findObstacle(machine: MachineRecord, address: string): string | undefined {
  if (machine.status !== 'ready') return machine.status === 'lost' ? 'is lost' : 'leaves'
  if (machine.floatingSubnets === undefined) return 'has given it up'
  const isOnSubnet = machine.floatingSubnets.some((subnet) => isHostOfSubnet(subnet, address))
  return isOnSubnet ? undefined : 'has no link to its subnet'
}

/** Why the machine should hold an address only if no other machine can. */
function findDrawback({ drain, power, conditions = [] }: MachineRecord): string | undefined {
  if (power !== undefined) return 'is being switched off'
  if (drain !== undefined) return 'is drained'
  if (conditions.some(({ type }) => type === 'Flapping')) return 'is lost again and again'
  // The peers of a machine with a blocked port have the condition too, but with another reason.
  if (conditions.some(({ reason }) => reason === 'NoPeerAnswers'))
    return 'reaches no other machine through the overlay'
  const isFaulty = conditions.some(({ type }) => type === 'NetworkUnavailable')
  return isFaulty ? 'cannot reach its containers' : undefined
}

/** Why the address should leave this machine. Undefined if it should stay. */
export const whyMove = (holder: MachineRecord, address: string): string | undefined =>
  findObstacle(holder, address) ?? findDrawback(holder)

export interface HolderInput {
  readonly machines: readonly MachineRecord[]
  /** The machines that have a Raft member. */
  readonly members: ReadonlySet<string>
  readonly addresses: readonly FloatingAddressRecord[]
}

/**
 * Undefined if no machine can hold the address. Each move disturbs clients, so an address moves only to a machine
 * without a drawback, and never moves back.
 */
export function chooseHolder(
  { address, holder }: Pick<FloatingAddressRecord, 'address' | 'holder'>,
  { machines, members, addresses }: HolderInput,
): MachineRecord | undefined {
  const current = machines.find(({ id }) => id === holder)
  if (current !== undefined && whyMove(current, address) === undefined) return current
  const rankOf = (machine: MachineRecord): string =>
    [
      findDrawback(machine) !== undefined,
      machine !== current,
      // A worker cannot check tokens, and is trusted less.
      !members.has(machine.id),
      machine.roleCeiling === 'worker',
      // A machine that has not joined the overlay yet forwards no service port.
      machine.encryption === undefined,
      addresses.filter((each) => each.holder === machine.id).length,
    ]
      .map(Number)
      .join('') + machine.id
  return machines
    .filter((machine) => findObstacle(machine, address) === undefined)
    .map((machine) => ({ machine, rank: rankOf(machine) }))
    .toSorted((a, b) => (a.rank < b.rank ? -1 : 1))[0]?.machine
}

/** The state of a machine that was the holder when it last heard from the leader. */
export interface Claim {
  readonly isHeld: boolean
  /** The number of ARP probes in a row whose result spoke for changing `isHeld`. */
  readonly doubts: number
}

/** Two holders probe equally often. So between the first and the third probe of one, the other has probed too. */
const doubtsMax = 3

/**
 * The machine gives the address up if another host answers for it, and takes it again when that host falls silent.
 * If two machines are both cut off from the leader, the one with the higher MAC address yields first.
 */
export function afterProbe(
  { isHeld, doubts }: Claim,
  { ownMac, otherMac }: { readonly ownMac: string; readonly otherMac: string | undefined },
): Claim {
  if (isHeld === (otherMac === undefined)) return { isHeld, doubts: 0 }
  const isDecided = doubts + 1 >= doubtsMax || (otherMac !== undefined && ownMac > otherMac)
  return isDecided ? { isHeld: !isHeld, doubts: 0 } : { isHeld, doubts: doubts + 1 }
}

/** DHCP reserves a floating address for this locally administered MAC address, which no card has. */
export const reservationMacOf = (address: string): string =>
  `02:46:${toHex(ipv4ToBytes(parseIpv4(address) ?? unspecified), ':')}`
