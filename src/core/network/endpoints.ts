/**
 * Computes the endpoints (overlay address, names and ports) of a unit on one machine. The agent reports only addresses.
 * The names and ports come from the unit's file, so a machine cannot attract the traffic of units that are not placed
 * on it.
 */
import { type OverlaySettings, portKey, type ServicePort } from '../../base/network/overlay.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { UnitStateRecord } from '../records/schemas/unit.ts'
import type { EndpointRecord } from '../records/schemas/overlay.ts'
import { healthAllowsTraffic } from '../../base/units/serving.ts'
import { isContainerAddress, overlayAddressOf } from './subnets.ts'

export interface PlacedOverlayUnit {
  readonly unit: string
  readonly service: string
  /** Undefined if the unit's file no longer uses the overlay. An earlier container may still be attached to it. */
  readonly settings: OverlaySettings | undefined
  readonly forwardedPorts: readonly ServicePort[]
  readonly machine: Pick<MachineRecord, 'id' | 'status' | 'silent' | 'bootId'>
  readonly subnet: string | undefined
  readonly state:
    | Pick<
        UnitStateRecord,
        'addresses' | 'bootId' | 'active' | 'sub' | 'containerId' | 'health' | 'isNotReady'
      >
    | undefined
}

/** The service that owns each port, by `portKey`. The value is undefined if several services forward the port. */
export type PortOwners = ReadonlyMap<string, string | undefined>

/**
 * Assigns ports from the files of all units, whether they run or not. So a service keeps its port even while the
 * service is down. A service port (`settings.ports`) takes precedence over a forwarded port (`ForwardPorts=true`). If
 * several services have the same service port, the first in alphabetical order wins. If several services forward the
 * same port, the port answers only on the machines that run those services.
 */
export function portOwners(
  units: readonly Pick<PlacedOverlayUnit, 'service' | 'settings' | 'forwardedPorts'>[],
): PortOwners {
  const owners = new Map<string, string | undefined>()
  for (const { service, forwardedPorts } of units) {
    for (const key of forwardedPorts.map(portKey))
      owners.set(key, !owners.has(key) || owners.get(key) === service ? service : undefined)
  }
  for (const { service, settings } of units.toSorted((a, b) => (a.service < b.service ? 1 : -1)))
    for (const port of settings?.ports ?? []) owners.set(portKey(port), service)
  return owners
}

/** `current`: the unit's endpoints so far, by address. */
export function endpointsOf(
  placed: PlacedOverlayUnit,
  owners: PortOwners,
  current: (address: string) => EndpointRecord | undefined,
): readonly EndpointRecord[] {
  const { machine, subnet, service } = placed
  if (subnet === undefined) return []
  const isLost = machine.status === 'lost' || machine.silent === true
  const all = [...containerEndpoints(placed, subnet, current), ...machineEndpoints(placed, subnet)]
  return all.map(({ isLost: _isLost, contestedPorts: _contested, ...endpoint }) => {
    const contestedPorts = endpoint.ports
      .map(portKey)
      .filter((key) => owners.has(key) && owners.get(key) !== service)
    return {
      ...endpoint,
      ...(isLost && { isLost, isReady: false }),
      ...(contestedPorts.length > 0 && { contestedPorts }),
    }
  })
}

/** For `ForwardPorts=true`, the endpoint is the machine itself. Its engine forwards the ports to the container. */
function machineEndpoints(
  { unit, service, forwardedPorts, machine, state }: PlacedOverlayUnit,
  subnet: string,
): readonly EndpointRecord[] {
  if (forwardedPorts.length === 0 || state === undefined) return []
  // A container may also run in the states `activating` (its update is waiting) and `unknown` (the engine does not
  // answer). In the pause before a restart, `containerId` still refers to the container that has exited.
  const isRunning =
    ['active', 'activating', 'unknown'].includes(state.active) &&
    !['auto-restart', 'image-pull-backoff'].includes(state.sub) &&
    state.containerId !== ''
  const isReady = isRunning && healthAllowsTraffic(state)
  const address = overlayAddressOf(subnet)
  return [
    {
      v: 1,
      address,
      unit,
      service,
      machine: machine.id,
      isReady,
      networks: [],
      ports: [...forwardedPorts],
    },
  ]
}

function containerEndpoints(
  { unit, service, settings, machine, state }: PlacedOverlayUnit,
  subnet: string,
  current: (address: string) => EndpointRecord | undefined,
): readonly EndpointRecord[] {
  // After a reboot, the store still has the unit states of the previous boot. Their addresses are no longer valid.
  if (state?.addresses === undefined || state.bootId !== machine.bootId) return []
  return state.addresses.flatMap(({ address, isReady }) => {
    if (!isContainerAddress(subnet, address)) return []
    const earlier = current(address)
    // During an update, the earlier container keeps the names and ports of its own file.
    if (earlier !== undefined) return { ...earlier, isReady }
    if (settings === undefined) return []
    const networks = settings.networks.map(({ name, aliases }) => ({ name, aliases: [...aliases] }))
    const ports = [...settings.ports]
    return { v: 1, address, unit, service, machine: machine.id, isReady, networks, ports }
  })
}
