/** The host paths and host ports that a container uses. */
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

/** The host ports that the container publishes, for any protocol and address. */
export const hostPortsOf = ({ PortBindings = {} }: HostConfig): readonly number[] =>
  Object.values(PortBindings).flatMap((bindings) =>
    bindings.flatMap(({ HostPort }) => (/^\d+$/.test(HostPort) ? [Number(HostPort)] : [])),
  )
