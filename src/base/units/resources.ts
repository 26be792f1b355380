/**
 * The needs of units and the capacity of machines. Unit files state the needs, and the scheduler compares
 * them with the capacity.
 */
import { memoize } from '../collections/memoize.ts'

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
   * The names of the unit's local Docker volumes, and `hostPathsVolumeOf` if it keeps data under a host path. The unit
   * is placed on the machine that has them. Absent if there are none.
   */
  readonly volumes?: readonly string[]
  /** The unit has writable host paths, and its file says that all of them are shared or disposable. */
  readonly hasUntiedPaths?: true
  /** The paths of the devices that the machine must have. They are not reserved. Absent if there are none. */
  readonly devices?: readonly string[]
}

export interface HostPort {
  /** `8080/tcp` */
  readonly port: string
  /** Empty means all addresses. */
  readonly ip: string
}

/** Whether the port is published on all IPv4 addresses of its machine. */
export const isOnAllAddresses = ({ ip }: Pick<HostPort, 'ip'>): boolean =>
  ip === '' || ip === '0.0.0.0'

export const noNeeds: Needs = { memoryBytes: 0, nanoCpus: 0, ports: [] }

/** Whether the unit reserves nothing. */
export const reservesNothing = ({ memoryBytes, nanoCpus, ports }: Needs): boolean =>
  memoryBytes === 0 && nanoCpus === 0 && ports.length === 0

/** The needs of a unit that has ended: only its volumes. Returns the same object for the same needs. */
export const needsOfEndedUnit = memoize(({ volumes }: Needs): Needs =>
  volumes === undefined ? noNeeds : { ...noNeeds, volumes },
)

/**
 * The entry of `Needs.volumes` that stands for all writable host paths of a unit. Each unit has its own entry, because
 * the same path is another directory on each machine. No volume of an engine has a colon in its name.
 */
export const hostPathsVolumeOf = (unit: string): string => `${unit}:paths`

export const isHostPathsVolume = (volume: string): boolean => volume.endsWith(':paths')

/** `data` is the name of a volume, or a host path. */
export const isHostPath = (data: string): boolean => data.startsWith('/')

/** Names a volume or a host path in a message. */
export const describeData = (data: string): string => (isHostPath(data) ? data : `volume ${data}`)

/** Names an entry of `Needs.volumes` in a message, after "its". */
export const describeVolume = (volume: string): string =>
  isHostPathsVolume(volume) ? 'host path data' : `volume ${volume}`
