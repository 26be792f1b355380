/**
 * Finds the named volumes in a `docker run` line that keep their data on a single machine. Excludes host paths,
 * anonymous volumes, volumes of drivers other than `local`, and `local` volumes that mount a network
 * file system (`volume-opt=type=nfs`).
 */
import type { HostConfig, VolumeLabels } from '../../../base/units/container-spec.ts'

/** File system types that keep their data on the network. */
export const networkFileSystems = new Set([
  'nfs',
  'nfs4',
  'cifs',
  'smb3',
  'ceph',
  'glusterfs',
  '9p',
])

/** Limited because each volume is a separate record in the transaction that places the unit. */
export const volumesMax = 64

export const isVolumeName = (name: string): boolean =>
  /^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/.test(name)

/** Sorted, without duplicates. */
export function localVolumesOf({ Binds = [], Mounts = [], VolumeDriver }: HostConfig): string[] {
  const fromBinds = Binds.map((bind) => bind.split(':')[0] ?? '').filter((source) => {
    return !source.startsWith('/') && (VolumeDriver === undefined || isLocal(VolumeDriver))
  })
  const fromMounts = Mounts.flatMap(({ Type, Source, VolumeOptions }) => {
    if (Type !== 'volume' || Source === undefined) return []
    // `--volume-driver` does not apply to `--mount`.
    const { Name: driver = '', Options = {} } = VolumeOptions?.DriverConfig ?? {}
    return isLocal(driver) && !networkFileSystems.has(Options['type'] ?? '') ? [Source] : []
  })
  return [...new Set([...fromBinds, ...fromMounts])].toSorted()
}

/** The volumes of `localVolumesOf` to which the container cannot write. */
export function readOnlyVolumesOf(config: HostConfig): string[] {
  const { Binds = [], Mounts = [], VolumesFrom = [], Privileged } = config
  if (Privileged === true || VolumesFrom.length > 0) return []
  const writable = localVolumesOf({
    ...config,
    Binds: Binds.filter((bind) => bind.split(':')[2]?.split(',').includes('ro') !== true),
    Mounts: Mounts.filter(({ ReadOnly }) => ReadOnly !== true),
  })
  return localVolumesOf(config).filter((name) => !writable.includes(name))
}

const isLocal = (driver: string): boolean => driver === '' || driver === 'local'

/** The engine treats `data`, `/data` and `/data/` as one path in a container. */
export function normalizeTarget(path: string): string {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.')
  return `/${parts.join('/')}`
}

/** The paths in the container at which something is mounted, apart from anonymous volumes. */
export const mountTargetsOf = ({ Binds = [], Mounts = [], Tmpfs = {} }: HostConfig): string[] =>
  [
    ...Binds.map((bind) => bind.split(':')[1] ?? ''),
    ...Mounts.map(({ Target }) => Target),
    ...Object.keys(Tmpfs),
  ].map(normalizeTarget)

/** The named volumes that have another driver than `local`, or driver options. The cluster cannot copy them. */
export function driverVolumesOf({
  Binds = [],
  Mounts = [],
  VolumeDriver = '',
}: HostConfig): string[] {
  const sources = Binds.map((bind) => bind.split(':')[0] ?? '')
  const fromBinds = isLocal(VolumeDriver) ? [] : sources.filter((each) => !each.startsWith('/'))
  const fromMounts = Mounts.flatMap(({ Type, Source, VolumeOptions }) => {
    const { Name: driver = '', Options = {} } = VolumeOptions?.DriverConfig ?? {}
    const isPlain = isLocal(driver) && Object.keys(Options).length === 0
    return Type !== 'volume' || !Source || isPlain ? [] : Source
  })
  return [...new Set([...fromBinds, ...fromMounts])]
}

/** Undefined if no named volume has labels. */
export function volumeLabelsOf({ Mounts = [] }: HostConfig): VolumeLabels | undefined {
  const entries = Mounts.flatMap(({ Source, VolumeOptions: { Labels = {} } = {} }) =>
    Source && Object.keys(Labels).length > 0 ? [[Source, Labels] as const] : [],
  )
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}
