/** Finds the bridge interfaces that connect the host to the containers of a Docker engine. */
import { readdir } from 'node:fs/promises'
import path from 'node:path'
import type { DockerConnection } from './connection.ts'

export const bridgeNameOption = 'com.docker.network.bridge.name'
/**
 * The name prefix of the bridges that the agent creates. The firewall rules match this prefix, so they
 * guard a new network before its first container starts.
 */
export const jangadaBridgePrefix = 'jgd-'

/**
 * Returns the names of the bridges. Each network of the `bridge` driver has one on the host. A bridge that is also
 * connected to the machine's own network is left out: packets from other machines enter through it, and its
 * containers have addresses of their own in that network. `root` is where this process sees the host's file
 * system: `/`, or another directory in tests. Rejects with JGD_ENGINE_DOWN.
 */
export async function containerBridges(
  connection: Pick<DockerConnection, 'read'>,
  root = '/',
): Promise<readonly string[]> {
  const networks = await connection.read((docker, abortSignal) =>
    docker.listNetworks({ filters: { driver: ['bridge'] }, abortSignal }),
  )
  // The engine derives the name from the network's id, unless `bridgeNameOption` is set.
  const names = networks.map(
    ({ Id, Options }) => Options?.[bridgeNameOption] ?? `br-${Id.slice(0, 12)}`,
  )
  const areForContainers = await Promise.all(names.map((name) => hasOnlyContainers(root, name)))
  return names.filter((_, at) => areForContainers[at]).toSorted()
}

/** A container's interface on the bridge is named `veth` followed by seven hexadecimal digits. */
async function hasOnlyContainers(root: string, bridge: string): Promise<boolean> {
  try {
    const members = await readdir(path.join(root, 'sys/class/net', bridge, 'brif'))
    return members.every((member) => /^veth[0-9a-f]{7}$/.test(member))
  } catch {
    return false
  }
}
