/** Refuses a deployment whose ports or networks would silently conflict with another project. */
import { firstUnitOf } from '../../../base/units/projects.ts'
import { JangadaError } from '../../../base/errors.ts'
import { portKey } from '../../../base/network/overlay.ts'
import { projects } from '../../../core/records/keyspace.ts'
import { createdNetworks } from '../../../core/units/docker/network-create.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { StoreContext } from '../../cluster-state/record-access.ts'
import { type ServiceFile, versionsOf } from './service-files.ts'
import { readSpecs } from './project-state.ts'

interface UsedPortsAndNetworks {
  /** The service ports, which every machine forwards to a service's containers. In the format of `portKey`. */
  readonly ports: readonly string[]
  /**
   * The ports that Docker publishes on all addresses of a machine. On that machine, they would shadow a service port
   * with the same number.
   */
  readonly machinePorts: readonly string[]
  readonly overlayNetworks: readonly string[]
  /** The bridge networks that other projects may use too. */
  readonly sharedBridges: readonly string[]
}

function portsAndNetworksOf(spec: ContainerUnitSpec | undefined): UsedPortsAndNetworks {
  const { overlay, needs, steps = [] } = spec ?? {}
  return {
    ports: overlay?.ports.map(portKey) ?? [],
    machinePorts:
      needs?.ports.flatMap(({ port, ip }) => (ip === '' || ip === '0.0.0.0' ? port : [])) ?? [],
    overlayNetworks: overlay?.networks.map((each) => each.name) ?? [],
    sharedBridges: createdNetworks({ steps }).flatMap((each) =>
      each.acceptsExisting ? each.network.Name : [],
    ),
  }
}

/**
 * Rejects with JGD_CONFLICT if two projects publish the same port and at least one uses it as a service port. Also
 * rejects if one project uses a shared network as a bridge, and the other uses it in the overlay (the network that
 * spans machines).
 */
export async function requireNoClash(
  { store, clock }: StoreContext,
  project: string,
  files: readonly ServiceFile[],
): Promise<void> {
  const claims = files.map(({ spec }) => portsAndNetworksOf(spec))
  const own = (key: keyof UsedPortsAndNetworks): ReadonlySet<string> =>
    new Set(claims.flatMap((each) => each[key]))
  const [ports, overlayNetworks, bridges] = [
    own('ports'),
    own('overlayNetworks'),
    own('sharedBridges'),
  ]
  const machinePorts = own('machinePorts')
  if (overlayNetworks.size + bridges.size + machinePorts.size === 0) return
  const slices = new TimeSlices(clock)
  for (const { value: other } of await listRecords(store, projects, 'local')) {
    if (other.name === project) continue
    const specs = await readSpecs(store, other.name, other.history.at(-1)?.services ?? [])
    for (const service of specs.flatMap(versionsOf)) {
      const parsed = parseContainerUnit(firstUnitOf(other.name, service), service.file)
      const theirs = portsAndNetworksOf(parsed.ok ? parsed.spec : undefined)
      const port =
        theirs.ports.find((each) => ports.has(each) || machinePorts.has(each)) ??
        theirs.machinePorts.find((each) => ports.has(each))
      if (port !== undefined) {
        const message = `the project ${other.name} already publishes ${port}, and a port of a spread project belongs to all machines`
        const hint = 'choose another port, or run both projects with --no-spread'
        throw new JangadaError('JGD_CONFLICT', message, { hint })
      }
      const spread = theirs.overlayNetworks.find((each) => bridges.has(each))
      const network = spread ?? theirs.sharedBridges.find((each) => overlayNetworks.has(each))
      if (network !== undefined) throw networkError(other.name, network, spread !== undefined)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
  }
}

const networkError = (other: string, network: string, isOtherSpread: boolean): JangadaError =>
  new JangadaError(
    'JGD_CONFLICT',
    `the project ${other} uses the network ${network} too, and ${isOtherSpread ? 'is spread' : 'runs on one machine'}, so the two could not reach each other`,
    {
      hint: `deploy this project with ${isOtherSpread ? '--spread' : '--no-spread'}, or take that project down first`,
    },
  )
