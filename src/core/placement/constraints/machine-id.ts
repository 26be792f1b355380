/** `MachineID=`: the only machine that may run the unit, given as its full id or the first 8 digits of the id. */
import { matchesMachineId } from '../../../base/ids.ts'
import type { Constraint } from './constraint.ts'

export const machineId: Constraint<{ readonly kind: 'otherMachine'; readonly wanted: string }> = {
  enforced: 'always',
  titles: { otherMachine: 'MachineID' },
  findObstacle({ rules: { machineId: wanted } }, { machine }) {
    const isAllowed = wanted === undefined || matchesMachineId(wanted, machine.id)
    return isAllowed ? undefined : { kind: 'otherMachine', wanted }
  },
  describe({ wanted }, { refused: unitInCluster }) {
    const isUnknown = unitInCluster?.cluster.machines
      .keys()
      .every((id) => !matchesMachineId(wanted, id))
    const more = isUnknown === true ? ', which is not a machine of this cluster' : ''
    return `MachineID requires ${wanted}${more}`
  },
  remedy: () => 'change MachineID= in the unit file ("jangada machines" lists the ids)',
  findViolation({ rules }, { machine }) {
    const { machineId: wanted } = rules
    return wanted === undefined || matchesMachineId(wanted, machine.id)
      ? undefined
      : `it requires ${wanted}`
  },
}
