/** The networks of a container engine. All methods reject with `JGD_ENGINE_DOWN` when the engine does not respond. */
import type { NetworkSpec } from '../../base/units/container-spec.ts'

export interface Networks {
  list(): Promise<readonly NetworkFacts[]>
  /**
   * Rejects with `JGD_CONFLICT` when the name is taken, and with `JGD_BAD_REQUEST` when the engine refuses the spec,
   * for example because another network has the subnet.
   */
  create(spec: NetworkSpec): Promise<void>
  /** Resolves with false, and keeps the network, if a running container uses it. An absent network counts as removed. */
  remove(id: string): Promise<boolean>
}

export interface NetworkFacts {
  readonly id: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  /**
   * The setting by which the network may be more than a bridge of its own, such as `the driver macvlan`. Its containers
   * may then be on a link of the machine.
   */
  readonly customSetting?: string
}
