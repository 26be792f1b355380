/**
 * Decides the endpoints of a unit on one machine. The agent reports only addresses. The names and ports come from the
 * unit's file, so a machine cannot attract the traffic of units that are not placed on it.
 */
import type { OverlaySettings } from '../../base/overlay.ts'
import type { MachineRecord, UnitStateRecord } from '../records/schemas.ts'
import type { EndpointRecord } from '../records/service-schemas.ts'
import { isContainerAddress } from './subnets.ts'

export interface PlacedOverlayUnit {
  readonly unit: string
  readonly service: string
  /** Undefined if the unit's file has left the overlay, while an earlier container may still be in it. */
  readonly settings: OverlaySettings | undefined
  readonly machine: Pick<MachineRecord, 'id' | 'status' | 'silent' | 'bootId'>
  readonly subnet: string | undefined
  readonly state: Pick<UnitStateRecord, 'addresses' | 'bootId'> | undefined
}

/** `current`: the endpoints so far, by address. */
export function endpointsOf(
  { unit, service, settings, machine, subnet, state }: PlacedOverlayUnit,
  current: (address: string) => EndpointRecord | undefined,
): readonly EndpointRecord[] {
  if (machine.status === 'lost' || machine.silent === true || subnet === undefined) return []
  // After a reboot, the store still has the states from before it.
  if (state?.addresses === undefined || state.bootId !== machine.bootId) return []
  return state.addresses.flatMap(({ address, isReady }) => {
    if (!isContainerAddress(subnet, address)) return []
    const earlier = current(address)
    // During an update, the earlier container keeps the names and ports of its own file.
    if (earlier?.unit === unit) return { ...earlier, isReady }
    if (settings === undefined) return []
    const networks = settings.networks.map(({ name, aliases }) => ({ name, aliases: [...aliases] }))
    const ports = [...settings.ports]
    return { v: 1, address, unit, service, machine: machine.id, isReady, networks, ports }
  })
}
