/** Both parts of a machine's tables for the overlay. */
import {
  meshFor,
  type MeshInput,
  portRoutes,
  type PortsInput,
} from '../../../src/core/network/tables.ts'

export type TablesInput = MeshInput & Omit<PortsInput, 'machineId'>

export function tablesFor(input: TablesInput) {
  const mesh = meshFor(input)
  return mesh && { ...mesh, ports: portRoutes({ ...input, machineId: input.ownSubnet.machine }) }
}
