/**
 * Computes the records from which all machines learn where services and containers are. The agent reports only the
 * addresses of its containers. The networks, names and ports come from the unit's file, so a machine cannot attract the
 * traffic of units that are not placed on it.
 */
import { type OverlaySettings, portKey, type ServicePort } from '../../base/network/overlay.ts'
import { hasHealthyContainer } from '../../base/units/run.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { UnitStateRecord } from '../records/schemas/unit.ts'
import { containerNameOf } from '../../base/units/container-name.ts'
import type {
  BackendRecord,
  EndpointRecord,
  NetworkServiceRecord,
} from '../records/schemas/overlay.ts'
import { isContainerAddress, overlayAddressOf } from './subnets.ts'
import { proxyNetwork } from '../../base/network/proxy.ts'

/** What the file of a unit asks of the overlay. */
export interface Claims {
  readonly unit: string
  readonly service: string
  readonly project: string | undefined
  /** Undefined if the unit's file no longer uses the overlay. An earlier container may still be attached to it. */
  readonly settings: OverlaySettings | undefined
  readonly forwardedPorts: readonly ServicePort[]
}

export interface PlacedOverlayUnit extends Claims {
  readonly revision?: string | undefined
  /** The container's host name, unless that is its id. Called only for a new container, because it parses the file. */
  readonly hostname: () => string | undefined
  readonly machine: Pick<MachineRecord, 'id' | 'status' | 'silent' | 'bootId'>
  readonly subnet: string | undefined
  readonly state: Pick<UnitStateRecord, 'addresses' | 'bootId' | 'run' | 'oldRun'> | undefined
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
  units: readonly Pick<Claims, 'service' | 'settings' | 'forwardedPorts'>[],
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

/** One record for each service and each of its networks. `addresses` is keyed by service. */
export function servicesOf(
  units: readonly Claims[],
  addresses: ReadonlyMap<string, string>,
): readonly NetworkServiceRecord[] {
  const records = new Map<string, NetworkServiceRecord>()
  for (const { service, project, settings } of units) {
    for (const { name: network, serviceAliases } of settings?.networks ?? []) {
      const key = `${network}/${service}`
      const address = addresses.get(service)
      // During an update, the service has the names of all its files.
      const earlier = records.get(key)?.names ?? []
      if (records.has(key) && serviceAliases.every((each) => earlier.includes(each))) continue
      const names = [...new Set([...earlier, ...serviceAliases])].toSorted()
      const optional = { ...(project && { project }), ...(address && { address }) }
      records.set(key, { kind: 'service', v: 1, network, service, names, ...optional })
    }
  }
  return [...records.values()]
}

export interface ContainerRecords {
  readonly endpoints: readonly EndpointRecord[]
  readonly backends: readonly BackendRecord[]
}

/**
 * The records of a unit's containers on one machine. `current` has the unit's records so far. During an update, the
 * earlier container keeps the names and ports of its own file.
 */
export function containerRecordsOf(
  placed: PlacedOverlayUnit,
  owners: PortOwners,
  current: ContainerRecords,
): ContainerRecords {
  const { machine, subnet, service, state } = placed
  if (subnet === undefined || state === undefined) return { endpoints: [], backends: [] }
  const isLost = machine.status === 'lost' || machine.silent === true
  const withStatus = <T extends Target>({ isLost: _isLost, ...record }: T, isReady: boolean) =>
    isLost ? { ...record, isLost, isReady: false } : { ...record, isReady }
  const endpoints: EndpointRecord[] = []
  const backends = forwardedBackends(placed, subnet, state).map((each) =>
    withStatus(each, each.isReady),
  )
  // After a reboot, the store still has the unit states of the previous boot. Their addresses are no longer valid.
  const containers = state.bootId === machine.bootId ? (state.addresses ?? []) : []
  for (const { address, containerId, isReady } of containers) {
    if (!isContainerAddress(subnet, address)) continue
    const isSame = (each: Target): boolean =>
      each.containerId === containerId && each.address === address
    const known = {
      endpoints: current.endpoints.filter(isSame),
      backends: current.backends.filter(isSame),
    }
    const records = known.endpoints.length > 0 ? known : newRecords(placed, address, containerId)
    endpoints.push(...records.endpoints.map((each) => withStatus(each, isReady)))
    backends.push(...records.backends.map((each) => withStatus(each, isReady)))
  }
  const withContested = ({ contestedPorts: _contested, ...backend }: BackendRecord) => {
    const contestedPorts = backend.ports
      .map(portKey)
      .filter((key) => owners.has(key) && owners.get(key) !== service)
    return contestedPorts.length > 0 ? { ...backend, contestedPorts } : backend
  }
  return { endpoints, backends: backends.map(withContested) }
}

type Target = EndpointRecord | BackendRecord

function newRecords(
  { unit, service, project, settings, machine, hostname, revision }: PlacedOverlayUnit,
  address: string,
  containerId: string,
): ContainerRecords {
  if (settings === undefined) return { endpoints: [], backends: [] }
  const target = {
    v: 1,
    address,
    containerId,
    unit,
    service,
    machine: machine.id,
    isReady: false,
  } as const
  // Docker resolves a container's name, host name and short id too.
  const ownNames = [containerNameOf(unit), hostname() ?? containerId, containerId].map((each) =>
    each.toLowerCase(),
  )
  const endpoint = { kind: 'endpoint', ...target, ...(project && { project }) } as const
  const endpoints: EndpointRecord[] = settings.networks.map(({ name: network, aliases }) => ({
    ...endpoint,
    network,
    names: [...new Set([...aliases, ...ownNames])],
  }))
  if (settings.hosts !== undefined)
    endpoints.push({
      ...endpoint,
      network: proxyNetwork,
      names: [],
      hosts: [...settings.hosts],
      ...(revision && { revision }),
    })
  return {
    endpoints,
    backends: settings.ports.length > 0 ? [{ ...target, ports: [...settings.ports] }] : [],
  }
}

/** For `ForwardPorts=true`, the backend is the machine itself, whichever container runs there. */
function forwardedBackends(
  { unit, service, forwardedPorts, machine }: PlacedOverlayUnit,
  subnet: string,
  state: NonNullable<PlacedOverlayUnit['state']>,
): readonly BackendRecord[] {
  if (forwardedPorts.length === 0) return []
  const isReady = hasHealthyContainer(state)
  const place = {
    address: overlayAddressOf(subnet),
    containerId: '0'.repeat(12),
    machine: machine.id,
  }
  return [{ v: 1, ...place, unit, service, isReady, isForwarded: true, ports: [...forwardedPorts] }]
}
