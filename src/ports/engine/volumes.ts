/** The volumes of a container engine. All methods reject with `JGD_ENGINE_DOWN` when the engine does not respond. */

export interface Volumes {
  /** The paths that an image declares with `VOLUME`. Empty when the image is absent. */
  declaredBy(image: string): Promise<readonly string[]>
  /** The volumes whose `label` has `value`. */
  list(label: string, value: string): Promise<readonly LabelledVolume[]>
  /** Removes a volume with its data. Resolves with false while any container, running or not, uses the volume. */
  remove(name: string): Promise<boolean>
}

export interface LabelledVolume {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
}
