/**
 * The needs of units and the capacity of machines. Unit files state the needs, and the scheduler compares
 * them with the capacity.
 */

/** How much of a machine may be reserved. */
export interface Capacity {
  readonly memoryBytes: number
  /** Billionths of a processor. */
  readonly nanoCpus: number
}

/** The resources that a unit reserves on its machine, as declared in its file. Zero reserves nothing. */
export interface Needs extends Capacity {
  /** Fixed ports of the host. */
  readonly ports: readonly HostPort[]
  /**
   * The names of the unit's local Docker volumes. The unit is placed on the machine that has them. Absent if there are
   * none.
   */
  readonly volumes?: readonly string[]
  /** The paths of the devices that the machine must have. They are not reserved. Absent if there are none. */
  readonly devices?: readonly string[]
}

export interface HostPort {
  /** `8080/tcp` */
  readonly port: string
  /** Empty means all addresses. */
  readonly ip: string
}

export const noNeeds: Needs = { memoryBytes: 0, nanoCpus: 0, ports: [] }

/** Whether the unit reserves nothing. */
export const reservesNothing = ({ memoryBytes, nanoCpus, ports }: Needs): boolean =>
  memoryBytes === 0 && nanoCpus === 0 && ports.length === 0

const cachedNeeds = new WeakMap<Needs, Needs>()

/** The needs of a unit that has ended: only its volumes. Returns the same object for the same needs. */
export function needsOfEndedUnit(needs: Needs): Needs {
  const known = cachedNeeds.get(needs)
  if (known !== undefined) return known
  const remaining = needs.volumes === undefined ? noNeeds : { ...noNeeds, volumes: needs.volumes }
  cachedNeeds.set(needs, remaining)
  return remaining
}
