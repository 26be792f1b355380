/**
 * Decides which machine a BMC belongs to. A BMC is *verified* if exactly one admitted machine has its system UUID, and no
 * other BMC has that UUID. Only a verified BMC proves that a machine is off, or cuts the power without an operator.
 */
import { swapUuidByteOrder } from '../../base/machines/identity.ts'
import type { BmcRecord } from '../records/schemas/power.ts'

export interface Claimant {
  readonly id: string
  /** The machine's SMBIOS UUID when it was admitted, as 32 hex digits. Never a placeholder. */
  readonly uuid: string
  /** Any host can ask for admission with any UUID, so it must not take a BMC from an admitted machine. */
  readonly isAdmitted: boolean
  /** The machine now runs on another board. The earlier one may be off, or do other work. */
  readonly hasLeftBoard?: boolean
}

export interface BmcOwner {
  readonly machine: string
  readonly isVerified: boolean
}

/** BMCs send a UUID in the order of its text, in that of SMBIOS, or backwards, as IPMI specifies. */
const byteOrdersOf = (uuid: string): ReadonlySet<string> =>
  new Set([uuid, swapUuidByteOrder(uuid), (uuid.match(/../g) ?? []).toReversed().join('')])

/** Returns the owner of each BMC that has one. A machine owns at most one BMC, and one that names it comes first. */
export function findBmcOwners<Bmc extends Pick<BmcRecord, 'address' | 'machine'>>(
  bmcs: readonly Bmc[],
  claimants: readonly Claimant[],
): ReadonlyMap<Bmc, BmcOwner> {
  const byUuid = Map.groupBy(claimants, ({ uuid }) => uuid)
  const matches = bmcs.map((bmc) => {
    const all = [...byteOrdersOf(bmc.address.uuid ?? '')].flatMap((each) => byUuid.get(each) ?? [])
    const admitted = all.filter(({ isAdmitted }) => isAdmitted)
    const [only, other] = admitted.length > 0 ? admitted : all
    return { bmc, match: other === undefined && !only?.hasLeftBoard ? only : undefined }
  })
  const matching = Map.groupBy(matches, ({ match }) => match?.id)
  const naming = Map.groupBy(bmcs, ({ machine }) => machine)
  const owners = new Map<Bmc, BmcOwner>()
  for (const { bmc, match } of matches) {
    const sole = matching.get(match?.id)?.length === 1 ? match : undefined
    const machine = bmc.machine ?? sole?.id
    if (machine === undefined || naming.get(machine)?.some((other) => other !== bmc)) continue
    owners.set(bmc, { machine, isVerified: sole?.id === machine && sole.isAdmitted })
  }
  return owners
}
