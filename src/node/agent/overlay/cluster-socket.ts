/**
 * Serves a `docker.sock` for each unit with `ClusterSocket=` on this machine, and mounts it in the unit's containers.
 */
import type { ContainerSpec, Mount } from '../../../base/units/container-spec.ts'
import type { UnitName } from '../../../base/ids.ts'
import type { DesiredUnit } from '../../../core/reconcile/types.ts'
import { mountTargetsOf } from '../../../core/units/docker/volumes.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { socketFileName } from '../../../ports/engine/cluster-socket.ts'
import { StartNotAllowed } from '../fence.ts'
import { UnitSocket, type UnitSocketOptions } from './unit-socket.ts'

/** Where a container sees the directory with the socket. */
const mountPoint = '/.jangada'

export interface ClusterSocketOptions extends Omit<UnitSocketOptions, 'unit' | 'networks'> {
  /** Undefined while the unit's file has not been read. */
  readonly specOf: (unit: UnitName, hash: string) => ContainerUnitSpec | undefined
}

interface Served {
  readonly socket: UnitSocket
  readonly networks: ReadonlySet<string>
  readonly stop: AbortController
}

export class ClusterSocket {
  readonly #options: ClusterSocketOptions
  readonly #served = new Map<UnitName, Served>()

  constructor(options: ClusterSocketOptions) {
    this.#options = options
  }

  /**
   * Call this when the placed units change. Their sockets are served immediately, not at the next container start,
   * because a container that keeps running through a node restart needs its socket.
   */
  update(placed: readonly DesiredUnit[] | undefined): void {
    if (placed === undefined) return
    for (const unit of this.#served.keys())
      if (!placed.some(({ name }) => name === unit)) this.#close(unit)
    for (const { name, hash } of placed) {
      const spec = this.#options.specOf(name, hash)
      if (spec?.clusterSocket !== undefined) this.#serve(spec)
      else if (spec !== undefined) this.#close(name)
    }
  }

  #serve({ name: unit, overlay }: ContainerUnitSpec): void {
    const networks = new Set(overlay?.networks.map(({ name }) => name))
    if (this.#served.get(unit)?.networks.symmetricDifference(networks).size === 0) return
    this.#close(unit)
    const stop = new AbortController()
    const signal = AbortSignal.any([stop.signal, this.#options.signal])
    const socket = new UnitSocket({ ...this.#options, unit, networks, signal })
    socket.start()
    this.#served.set(unit, { socket, networks, stop })
  }

  #close(unit: UnitName): void {
    this.#served.get(unit)?.stop.abort()
    this.#served.delete(unit)
  }

  /** Adds the mount of the socket. Throws `StartNotAllowed` while the socket cannot answer. */
  addToContainer(container: ContainerSpec, spec: ContainerUnitSpec): ContainerSpec {
    if (spec.clusterSocket === undefined) return container
    if (this.#served.get(spec.name)?.socket.isReady !== true)
      throw new StartNotAllowed(
        'it waits until its docker.sock can list the containers of the cluster',
      )
    const directory = this.#options.socketServer.directoryOf(spec.name)
    const mount: Mount = canLink(container, spec.clusterSocket)
      ? { Type: 'bind', Source: directory, Target: mountPoint, ReadOnly: true }
      : {
          Type: 'bind',
          Source: `${directory}/${socketFileName}`,
          Target: spec.clusterSocket,
          ReadOnly: true,
        }
    const Mounts = [...(container.HostConfig?.Mounts ?? []), mount]
    return { ...container, HostConfig: { ...container.HostConfig, Mounts } }
  }

  /**
   * Call this between the creation and the start of the container. A restarted node creates a new socket, so a bind
   * mount of the old socket would go stale. The container therefore mounts the directory, and gets a symlink to the
   * socket in it.
   */
  async link(id: string, { HostConfig }: ContainerSpec, path: string): Promise<void> {
    if (HostConfig?.Mounts?.some(({ Target }) => Target === mountPoint) !== true) return
    await this.#options.socketServer.linkInContainer(id, path, `${mountPoint}/${socketFileName}`)
  }
}

/**
 * Whether the container can get a symlink at `path`. The engine cannot write to a read-only root file system, and a
 * mount on a parent directory would hide the symlink.
 */
function canLink({ HostConfig = {} }: ContainerSpec, path: string): boolean {
  // `/var/run` is usually a link to `/run`.
  const paths = [path, path.replace(/^\/var\/run\//, '/run/')]
  const isHidden = mountTargetsOf(HostConfig).some((target) =>
    paths.some((each) => `${each}/`.startsWith(`${target}/`)),
  )
  return HostConfig.ReadonlyRootfs !== true && !isHidden
}
