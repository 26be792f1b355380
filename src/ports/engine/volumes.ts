/** The volumes of a container engine. All methods reject with `JGD_ENGINE_DOWN` when the engine does not respond. */

export interface Volumes {
  /** The paths that an image declares with `VOLUME`. Empty when the image is absent. */
  declaredBy(image: string): Promise<readonly string[]>
  /** The volumes whose `label` has `value`. */
  list(label: string, value: string): Promise<readonly LabelledVolume[]>
  /** Removes a volume with its data. Resolves with false while any container, running or not, uses the volume. */
  remove(name: string): Promise<boolean>
  /**
   * Keeps a volume in use, so that it cannot be pruned or removed. The hold outlasts restarts of the engine, but not a
   * prune of its containers. Rejects with `JGD_BAD_REQUEST`, and creates nothing, if the volume does not exist.
   */
  hold(clusterId: string, hold: VolumeHold): Promise<void>
  held(clusterId: string): Promise<readonly VolumeHold[]>
  /** Ends a hold. The volume stays. */
  release(volume: string): Promise<void>
}

export interface VolumeHold {
  readonly volume: string
  /** The unit for which the volume is held. Empty if it is held for its record. */
  readonly unit: string
}

export interface LabelledVolume {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
}
