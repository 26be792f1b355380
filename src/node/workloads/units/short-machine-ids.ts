/** Checks the short ids in `MachineID=` and `ExcludeMachineID=`. The ids of one vendor's machines may begin alike. */
import { JangadaError } from '../../../base/errors.ts'
import { isShortMachineId } from '../../../base/ids.ts'
import { listNames } from '../../../base/text/text.ts'
import { machines } from '../../../core/records/keyspace.ts'
import type { UnitSpec } from '../../../core/units/types.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { StoreContext } from '../../cluster-state/record-access.ts'
import { hasMachineAccess, type Permissions } from '../permissions.ts'

export const shortMachineIdsOf = ({ placement }: Pick<UnitSpec, 'placement'>): readonly string[] =>
  [placement.machineId ?? '', ...placement.excludedMachineIds].filter(isShortMachineId)

/** Rejects with JGD_CONFLICT if a short id matches several of the machines on which the caller may run units. */
export async function requireUnambiguous(
  { store }: StoreContext,
  permissions: Permissions,
  shortIds: readonly string[],
  fileName: string,
): Promise<void> {
  for (const prefix of new Set(shortIds)) {
    const matching = (await listRecords(store, machines, 'local', { prefix }))
      .map(({ value }) => value)
      .filter((machine) => machine.status !== 'left' && hasMachineAccess(permissions, machine))
    if (matching.length <= 1) continue
    throw new JangadaError('JGD_CONFLICT', `${fileName}: more than one machine matches ${prefix}`, {
      hint: `write the whole id: ${listNames(matching.map(({ id, name }) => `${id} (${name})`))}`,
    })
  }
}
