/** The host paths and host ports that a container uses. */
import { resolvePath } from '../../base/text/paths.ts'
import type { HostConfig } from '../../base/units/container-spec.ts'

/**
 * The host paths that are bind-mounted into the container. Volumes are managed by the engine: see
 * `localVolumesOf`.
 */
export function dataPathsOf({ Binds = [], Mounts = [] }: HostConfig): readonly string[] {
  const sources = [
    ...Binds.map((bind) => bind.split(':')[0] ?? ''),
    ...Mounts.flatMap(({ Type, Source = '' }) => (Type === 'bind' ? [Source] : [])),
  ]
  return sources.filter((source) => source.startsWith('/'))
}

/** Stands for a mount whose source only the machine knows. */
export const unknownPath = '/…'

/** Sockets, devices, and the interfaces and settings of the machine. */
export const interfacePath =
  /^\/(?:dev|proc|sys|(?:var\/)?run(?!\/media\/)|etc\/(?:localtime|timezone))(?:\/|$)|\.sock(?:et)?$/
/** Every machine has these paths, and they hold no data of a service. */
const systemPath =
  /^\/(?:$|tmp$|etc\/(?:hosts|resolv\.conf|machine-id)$|usr\/bin\/|(?:tmp\/\.X11-unix|lib|var\/(?:log|lib\/docker(?!\/volumes\/)))(?:\/|$))/

/** Removes `.` and `..`, so that `/var/log/../lib` does not count as a path under `/var/log`. */
const normalizeSource = (path: string): string => resolvePath('/', path)

/** Whether a service may keep data under this host path. */
export const mayHoldData = (path: string): boolean =>
  ![interfacePath, systemPath].some((pattern) => pattern.test(normalizeSource(path)))

/** Whether `path` is `directory`, or is below it. */
export const isWithin = (path: string, directory: string): boolean =>
  `${normalizeSource(path)}/`.startsWith(normalizeSource(directory).replace(/\/?$/, '/'))

/** The sources of the writable bind mounts that may hold data. */
export const writableDataPathsOf = ({ Binds = [], Mounts = [] }: HostConfig): readonly string[] =>
  dataPathsOf({
    Binds: Binds.filter((bind) => bind.split(':')[2]?.split(',').includes('ro') !== true),
    Mounts: Mounts.filter(({ ReadOnly }) => ReadOnly !== true),
  }).filter(mayHoldData)

/** The host ports that the container publishes, for any protocol and address. */
export const hostPortsOf = ({ PortBindings = {} }: HostConfig): readonly number[] =>
  Object.values(PortBindings).flatMap((bindings) =>
    bindings.flatMap(({ HostPort }) => (/^\d+$/.test(HostPort) ? [Number(HostPort)] : [])),
  )
