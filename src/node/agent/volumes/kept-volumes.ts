/**
 * `KeepAnonymousVolumes=true`: the anonymous volumes of a unit outlast its containers. Each start of a unit creates a
 * new container, and the engine removes an anonymous volume with its container. So the agent names these volumes after
 * the unit, and removes them itself. The scheduler ignores these volumes, so they do not pin the unit to this machine.
 */
import { toHex, utf8 } from '../../../base/encoding/bytes.ts'
import {
  type ContainerSpec,
  keptVolumePrefix,
  type Mount,
} from '../../../base/units/container-spec.ts'
import { describeError } from '../../../base/errors.ts'
import type { Revision, UnitName } from '../../../base/ids.ts'
import { sha1 } from '../../../base/encoding/sha1.ts'
import type { DesiredUnit } from '../../../core/reconcile/types.ts'
import { mountTargetsOf, normalizeTarget } from '../../../core/units/docker/volumes.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { Volumes } from '../../../ports/engine/volumes.ts'
import { StartNotAllowed } from '../fence.ts'

const clusterLabel = 'jangada.cluster'
const ownerLabel = 'jangada.owner'
/** How long an unused volume is kept. Its unit may return after a rollback, or after the machine was briefly lost. */
export const keptUnusedMs = 24 * 3_600_000

export interface KeptVolumesOptions {
  readonly clusterId: string
  readonly volumes: Pick<Volumes, 'declaredBy' | 'list' | 'remove'>
  /** The units on this machine. Undefined while they are not known. */
  readonly placedUnits: () => readonly Pick<DesiredUnit, 'name'>[] | undefined
  /** The revision at which a placed unit was created. Undefined while it is not known. */
  readonly unitRevisionOf: (unit: UnitName) => Revision | undefined
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly log: Log
}

export class KeptVolumes {
  readonly #options: KeptVolumesOptions
  /**
   * When this process first found each volume unused, on the monotonic clock. A volume is unused when its unit is no
   * longer placed here.
   */
  #unusedSinceMs = new Map<string, number>()

  constructor(options: KeptVolumesOptions) {
    this.#options = options
  }

  /**
   * Adds a mount for each path that would get an anonymous volume. The image must already be present. Rejects with
   * `StartNotAllowed` while the unit's record is not known.
   */
  async addToContainer(container: ContainerSpec, unit: UnitName): Promise<ContainerSpec> {
    const { clusterId, volumes } = this.#options
    const declared = await volumes.declaredBy(container.Image)
    const paths = new Set(
      [...declared, ...Object.keys(container.Volumes ?? {})].map(normalizeTarget),
    )
    const unmounted = [...paths.difference(new Set(mountTargetsOf(container.HostConfig ?? {})))]
    const { anonymous = [], other = [] } = Object.groupBy(
      container.HostConfig?.Mounts ?? [],
      ({ Type, Source }) => (Type === 'volume' && !Source ? 'anonymous' : 'other'),
    )
    const unnamed = [
      ...anonymous,
      ...unmounted.map((Target): Mount => ({ Type: 'volume', Target })),
    ]
    if (unnamed.length === 0) return container
    const owner = this.#ownerOf(unit)
    if (owner === undefined) throw new StartNotAllowed('it waits until its unit file is read again')
    const added = unnamed.map(({ VolumeOptions: given, ...mount }): Mount => ({
      ...mount,
      Source: `${keptVolumePrefix}${toHex(sha1(utf8(`${clusterId} ${owner} ${mount.Target}`)))}`,
      VolumeOptions: {
        ...given,
        Labels: { ...given?.Labels, [clusterLabel]: clusterId, [ownerLabel]: owner },
      },
    }))
    for (const { Source = '' } of added) this.#unusedSinceMs.delete(Source)
    const Mounts = [...other, ...added]
    return { ...container, HostConfig: { ...container.HostConfig, Mounts } }
  }

  /** Resolves with false when something is left to remove later. Never rejects. */
  async removeUnused(): Promise<boolean> {
    const { clusterId, volumes, placedUnits, clock, log } = this.#options
    try {
      const all = await volumes.list(clusterLabel, clusterId)
      const listed = all.filter(({ name }) => name.startsWith(keptVolumePrefix))
      if (listed.length === 0) return true
      const owners = placedUnits()?.map(({ name }) => this.#ownerOf(name))
      if (owners === undefined || owners.includes(undefined)) return false
      const unused = listed.filter(({ labels }) => !owners.includes(labels[ownerLabel] ?? ''))
      const nowMs = clock.monotonicMs()
      this.#unusedSinceMs = new Map(
        unused.map(({ name }) => [name, this.#unusedSinceMs.get(name) ?? nowMs]),
      )
      for (const [name, sinceMs] of this.#unusedSinceMs) {
        if (nowMs - sinceMs >= keptUnusedMs && (await volumes.remove(name)))
          this.#unusedSinceMs.delete(name)
      }
      return this.#unusedSinceMs.size === 0
    } catch (error) {
      log.debug('cannot remove unused volumes', { cause: describeError(error) })
      return false
    }
  }

  /** A unit that is destroyed and submitted again counts as a new owner, as after `docker compose down`. */
  #ownerOf(unit: UnitName): string | undefined {
    const revision = this.#options.unitRevisionOf(unit)
    return revision === undefined ? undefined : `${unit}/${revision}`
  }
}
