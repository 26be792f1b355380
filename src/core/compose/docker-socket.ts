/**
 * Decides which `docker.sock` a service gets if its project is spread over several machines. The engine's socket shows
 * one machine. The cluster's socket shows all of them, but is read-only. A `:ro` mount does not prove that the service
 * only reads, because `:ro` does not restrict requests on a socket.
 */
import { builtInNetworks, declaredName } from './declarations.ts'
import type { ServiceContext } from './plan.ts'
import type { Field } from './values.ts'

/** Images that get the cluster's socket by default. They only read container labels, and were tested with it. */
const labelReadingImages = /(?:^|\/)traefik(?::[^/]*)?(?:@.*)?$/

export const isDockerSocket = (source: string): boolean => source.endsWith('/docker.sock')

/** Whether the service would be in the overlay. `network_mode` and the engine's own networks keep it out. */
export function joinsOverlay(root: Field, service: Field): boolean {
  const isBuiltIn = ([key]: readonly [string, Field]): boolean => {
    const declared = root
      .get('networks')
      .entries()
      .find(([name]) => name === key)?.[1]
    return declared !== undefined && builtInNetworks.includes(declaredName('', key, declared).name)
  }
  return !service.get('network_mode').isSet && !service.get('networks').entries().some(isBuiltIn)
}

export const wantsClusterSocket = (root: Field, service: Field): boolean =>
  joinsOverlay(root, service) &&
  (service.get('x-cluster-socket').boolean() ??
    labelReadingImages.test(service.get('image').text() ?? ''))

export function useClusterSocket(
  { service, plan }: ServiceContext,
  mount: Field,
  target: string,
): void {
  plan.clusterSocket = target
  if (service.get('read_only').boolean() === true)
    mount.warn(
      'with read_only, the service loses this socket when the node of its machine restarts',
    )
}
