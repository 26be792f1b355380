/**
 * Finds units that still use this machine's former name servers. The engine keeps a `resolv.conf` for each container,
 * and this module compares that file with the machine's current name servers.
 */
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import { isOutdated, nameServersOf } from '../../core/conditions/name-servers-outdated.ts'
import { ownerOf } from '../../core/reconcile/labels.ts'
import type { EngineInfo } from '../../ports/engine/containers.ts'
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
  loopback?: string,
): Promise<readonly string[]> =>
  nameServersOf((await host.readTextFile(file, fileBytesMax)) ?? '', loopback)

/** The IPv4 name servers of this machine, without loopback addresses. `loopback` replaces 127.0.0.1. */
export async function readNameServers(
  host: Pick<Host, 'readTextFile'>,
  loopback?: string,
): Promise<readonly string[]> {
  const servers = await serversIn(host, machineFile, loopback)
  return servers.length > 0 ? servers : serversIn(host, resolvedFile, loopback)
}

export async function unitsWithOldNameServers(
  host: Pick<Host, 'readTextFile'>,
  engine: Pick<EngineInfo, 'dataPath' | 'nameServers'>,
  containers: readonly ContainerFacts[],
): Promise<readonly string[]> {
  // If the engine has its own name servers for all containers, no container uses the machine's name servers.
  if (engine.nameServers.length > 0) return []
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
