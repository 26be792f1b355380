/**
 * `KeepAnonymousVolumes=true`: the anonymous volumes of a unit last as long as its placement, like `emptyDir` in
 * Kubernetes. Each start of a unit creates a new container, and the engine removes an anonymous volume with its
 * container. So the agent names these volumes after the placement, and removes them itself.
 */
import { toHex, utf8 } from '../../base/bytes.ts'
import { type ContainerSpec, keptVolumePrefix, type Mount } from '../../base/container-spec.ts'
import { describeError } from '../../base/errors.ts'
import type { Generation, UnitName } from '../../base/ids.ts'
import { sha1 } from '../../base/sha1.ts'
import type { DesiredUnit } from '../../core/reconcile/types.ts'
import { mountTargetsOf, normalizeTarget } from '../../core/units/docker-volumes.ts'
import type { Log } from '../../ports/log.ts'
import type { Volumes } from '../../ports/volumes.ts'

const clusterLabel = 'jangada.cluster'
const placementLabel = 'jangada.placement'

export interface KeptVolumesOptions {
  readonly clusterId: string
  readonly volumes: Volumes
  /** The units on this machine. Undefined while they are not known. */
  readonly placedUnits: () => readonly Pick<DesiredUnit, 'name' | 'generation'>[] | undefined
  readonly log: Log
}

export class KeptVolumes {
  readonly #options: KeptVolumesOptions

  constructor(options: KeptVolumesOptions) {
    this.#options = options
  }

  /** Adds a mount for each path that would get an anonymous volume. Call it when the image is present. */
  async addTo(
    container: ContainerSpec,
    { unit, generation }: { readonly unit: UnitName; readonly generation: Generation },
  ): Promise<ContainerSpec> {
    const { clusterId, volumes } = this.#options
    const declared = await volumes.declaredBy(container.Image)
    const paths = new Set(
      [...declared, ...Object.keys(container.Volumes ?? {})].map(normalizeTarget),
    )
    const placement = placementText(unit, generation)
    const added = [...paths.difference(new Set(mountTargetsOf(container.HostConfig ?? {})))].map(
      (path): Mount => ({
        Type: 'volume',
        Source: `${keptVolumePrefix}${toHex(sha1(utf8(`${clusterId} ${placement} ${path}`)))}`,
        Target: path,
        VolumeOptions: { Labels: { [clusterLabel]: clusterId, [placementLabel]: placement } },
      }),
    )
    if (added.length === 0) return container
    const Mounts = [...(container.HostConfig?.Mounts ?? []), ...added]
    return { ...container, HostConfig: { ...container.HostConfig, Mounts } }
  }

  /** Resolves with false when something is left to remove later. Never rejects. */
  async removeUnused(): Promise<boolean> {
    const { clusterId, volumes, placedUnits, log } = this.#options
    try {
      // The volumes are listed first, so that none of them is newer than the placements.
      const listed = await volumes.list(clusterLabel, clusterId)
      const placed = placedUnits()?.map(({ name, generation }) => placementText(name, generation))
      if (placed === undefined) return false
      const unused = listed.filter(
        ({ name, labels }) =>
          name.startsWith(keptVolumePrefix) && !placed.includes(labels[placementLabel] ?? ''),
      )
      let isComplete = true
      for (const { name } of unused) if (!(await volumes.remove(name))) isComplete = false
      return isComplete
    } catch (error) {
      log.debug('cannot remove unused volumes', { cause: describeError(error) })
      return false
    }
  }
}

const placementText = (unit: UnitName, generation: Generation): string => `${unit}/${generation}`
