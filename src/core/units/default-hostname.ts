/**
 * The host name of a container that keeps data. Each start creates a new container, which the engine would name after
 * its id. RabbitMQ and MongoDB find their data only under the name that they had before.
 */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { containerNameOf } from '../../base/units/container-name.ts'
import type { ContainerSpec, HostConfig } from '../../base/units/container-spec.ts'
import { writableDataPathsOf } from './data-paths.ts'
import { containerInMode } from './docker/setters.ts'

/** RFC 1123. Resolvers take a number for an address. */
const dnsLabel = /^(?!\d+$|-)[a-z\d-]{1,63}(?<!-)$/
const hashDigits = 8

/** Whether the container mounts a named volume, the volumes of another container, or a host path for its data. */
export function mountsData(config: HostConfig = {}): boolean {
  const { Binds = [], Mounts = [], VolumesFrom = [] } = config
  return (
    Binds.some((bind) => !bind.startsWith('/')) ||
    Mounts.some(({ Type, Source }) => Type === 'volume' && Boolean(Source)) ||
    VolumesFrom.length > 0 ||
    writableDataPathsOf(config).length > 0
  )
}

/**
 * The name of the unit's container, such as `shop-mq-1`. One that is no DNS label is changed, and ends with a hash. So
 * does that of a global unit, which differs on each machine. Undefined if the container sets a host name, or shares that
 * of its machine or of another container.
 */
export function defaultHostnameOf(
  { Hostname = '', HostConfig = {} }: ContainerSpec,
  {
    unit,
    isGlobal,
    machineId,
  }: { readonly unit: string; readonly isGlobal: boolean; readonly machineId: string },
): string | undefined {
  const { NetworkMode, UTSMode } = HostConfig
  const isShared =
    [NetworkMode, UTSMode].includes('host') || containerInMode(NetworkMode) !== undefined
  if (Hostname !== '' || isShared) return undefined
  const name = containerNameOf(unit).toLowerCase()
  if (dnsLabel.test(name) && !isGlobal) return name
  const hash = toHex(sha1(utf8(isGlobal ? `${unit} ${machineId}` : unit))).slice(0, hashDigits)
  const start = name.replaceAll(/[^a-z\d]+/g, '-').slice(0, 62 - hashDigits)
  return `${start}-${hash}`.replace(/^-+/, '')
}
