/**
 * Checks the engine's real objects behind the names in a unit file. The API sees only the names
 * (`core/units/privileged-settings.ts`), and a harmless name can stand for a privileged object: a volume that is a host
 * path, or a network on the machine's own link. An id can stand for an object whose name the submitter may not use.
 */
import type { ContainerSpec } from '../../../base/units/container-spec.ts'
import { JangadaError } from '../../../base/errors.ts'
import { normalizeImageName } from '../../../core/image-gc/image-names.ts'
import { networksOf, volumesOf } from '../../../core/units/privileged-settings.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Networks } from '../../../ports/engine/networks.ts'

interface Engine {
  readonly containers: Pick<Containers, 'imageNames' | 'volume'>
  readonly networks: Pick<Networks, 'list'>
}

export class PrivilegedObjects {
  readonly #engine: Engine

  constructor(engine: Engine) {
    this.#engine = engine
  }

  /**
   * Call this for a unit of an unprivileged submitter, directly before its container is created: the submitter can
   * prolong the earlier steps of a start, such as a pull. Rejects with JGD_FORBIDDEN or JGD_IMAGE_MISSING.
   */
  async requireMayCreate(container: ContainerSpec): Promise<void> {
    const problem = (await this.#checkImage(container.Image)) ?? (await this.#find(container))
    if (problem === undefined) return
    throw new JangadaError(
      'JGD_FORBIDDEN',
      `${problem}, and the unit's submitter may not submit privileged units. Next: change the file, ` +
        'or remove the unit or its project, and submit it with a token that may',
    )
  }

  /** Rejects with JGD_FORBIDDEN if a command in the container would give an unprivileged caller a privileged object. */
  async requireMayExec(container: ContainerSpec): Promise<void> {
    const problem = await this.#find(container)
    if (problem === undefined) return
    throw new JangadaError(
      'JGD_FORBIDDEN',
      `${problem}: you may not run commands in privileged units`,
      { hint: 'use a token that may: jangada token add --scope deploy --privileged' },
    )
  }

  async #checkImage(image: string): Promise<string | undefined> {
    const names = await this.#engine.containers.imageNames(image)
    if (names === undefined)
      throw new JangadaError('JGD_IMAGE_MISSING', `image ${image} is not on this machine`)
    if (names.map(normalizeImageName).includes(normalizeImageName(image))) return undefined
    return `${image} is the id of an image, not one of its names`
  }

  /** Describes the first privileged volume or network. */
  async #find(container: ContainerSpec): Promise<string | undefined> {
    const { containers, networks } = this.#engine
    for (const name of volumesOf(container)) {
      const { customSetting } = await containers.volume(name)
      if (customSetting !== undefined) return `the volume ${name} has ${customSetting}`
    }
    const joined = networksOf(container)
    const all = joined.length === 0 ? [] : await networks.list()
    for (const name of joined) {
      // The engine prefers an id to a name, and engines before Docker 25 allow several networks with one name.
      const found = all.filter((each) => each.name === name || each.id === name)
      if (found.length === 0 || found.some((each) => each.name !== name))
        return `${name} is not the name of a network on this machine`
      const setting = found.find((each) => each.customSetting !== undefined)?.customSetting
      if (setting !== undefined) return `the network ${name} has ${setting}`
    }
    return undefined
  }
}
