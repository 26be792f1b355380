/**
 * Finds units that use name servers that this machine no longer has. It compares the machine's name servers with those
 * in the `resolv.conf` that the engine keeps for each container.
 */
import { isOutdated, nameServersOf } from '../../core/conditions/name-servers-outdated.ts'
import { ownerOf } from '../../core/reconcile/labels.ts'
import type { ContainerFacts, EngineInfo } from '../../ports/engine/containers.ts'
import type { Host } from '../../ports/host/host.ts'

/** Ample for three name servers and a few search domains. */
const fileBytesMax = 65_536
const machineFile = '/etc/resolv.conf'
/**
 * With systemd-resolved's stub resolver, `machineFile` has only a loopback address, which `nameServersOf`
 * leaves out. The engine then gives containers the upstream servers listed in this file.
 */
const resolvedFile = '/run/systemd/resolve/resolv.conf'

const serversIn = async (
  host: Pick<Host, 'readTextFile'>,
  file: string,
): Promise<readonly string[]> => nameServersOf((await host.readTextFile(file, fileBytesMax)) ?? '')

/** The IPv4 name servers of this machine, without loopback addresses. */
export async function readNameServers(
  host: Pick<Host, 'readTextFile'>,
): Promise<readonly string[]> {
  const servers = await serversIn(host, machineFile)
  return servers.length > 0 ? servers : serversIn(host, resolvedFile)
}

export async function unitsWithOldNameServers(
  host: Pick<Host, 'readTextFile'>,
  engine: Pick<EngineInfo, 'dataPath' | 'hasNameServers'>,
  containers: readonly ContainerFacts[],
): Promise<readonly string[]> {
  // The engine has name servers of its own for all containers, so none uses the machine's.
  if (engine.hasNameServers) return []
  const machineServers = await readNameServers(host)
  const units: string[] = []
  for (const container of containers) {
    const { id, state, hasNameServers } = container
    const unit = ownerOf(container)?.unit
    if (state !== 'running' || hasNameServers === true || unit === undefined) continue
    const containerFile = `${engine.dataPath}/containers/${id}/resolv.conf`
    const containerServers = await serversIn(host, containerFile)
    if (isOutdated(containerServers, machineServers)) units.push(unit)
  }
  return units.toSorted()
}
