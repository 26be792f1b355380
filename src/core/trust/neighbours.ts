/**
 * Decides whether a token for a project takes something from its neighbours: the other projects, and the units outside
 * projects. `token-limits.ts` has checked that each name begins like the project's. But the names of `shop-admin` and
 * `shop_eu` begin like those of `shop` too.
 */
import { type PortRange, PortSet } from '../../base/network/port-ranges.ts'
import { fixedStartOf, type UnitUses } from '../units/limits/uses.ts'

/** What the files of a service take. A name may have placeholders: see `fixedStartOf`. */
export interface Claims {
  readonly ports: readonly PortRange[]
  readonly groups: readonly string[]
  readonly volumes: readonly string[]
  readonly networks: readonly string[]
  readonly containerNames: readonly string[]
}

export const claimsOf = (all: readonly UnitUses[]): Claims => ({
  ports: all.flatMap(({ hostPorts, servicePorts }) => [...hostPorts, ...servicePorts]),
  groups: all.flatMap(({ rules }) => rules.group ?? []),
  volumes: all.flatMap(({ volumes }) => volumes),
  networks: all.flatMap(({ networks }) => networks),
  containerNames: all.flatMap(({ containerName }) => containerName ?? []),
})

export interface Neighbours {
  /** The names of the other projects. */
  readonly projects: readonly string[]
  readonly ports: readonly PortRange[]
  readonly groups: ReadonlySet<string>
  /** The volumes that they have created, or that they use and the project has not created. */
  readonly volumes: ReadonlySet<string>
  /** The names of the containers whose namespaces or volumes they use. */
  readonly links: ReadonlySet<string>
}

/** Whether two names are equal, or can become equal for some instance or machine. */
export function mayBeEqual(a: string, b: string): boolean {
  const startOfA = fixedStartOf(a)
  const startOfB = fixedStartOf(b)
  return (
    a === b ||
    (startOfA !== undefined && (startOfB ?? b).startsWith(startOfA)) ||
    (startOfB !== undefined && (startOfA ?? a).startsWith(startOfB))
  )
}

function mayBeIn(name: string, names: ReadonlySet<string>): boolean {
  const start = fixedStartOf(name)
  return start === undefined ? names.has(name) : names.values().some((it) => it.startsWith(start))
}

function mayBeginWith(name: string, prefix: string): boolean {
  const start = fixedStartOf(name)
  return name.startsWith(prefix) || (start !== undefined && prefix.startsWith(start))
}

/** Of two projects whose names fit a name, the longer one owns it. */
const longerPrefixes = (project: string, others: readonly string[], separator: '-' | '_') =>
  others.filter((other) => other.startsWith(`${project}${separator}`)).map((it) => it + separator)

/** Whether the name of a service's record is one that another project would choose. */
export const isNameOfOtherProject = (
  project: string,
  service: string,
  projects: readonly string[],
): boolean => longerPrefixes(project, projects, '-').some((prefix) => service.startsWith(prefix))

/** Says who has what, for example `another unit already has the port 80/tcp`. */
export function findTaken(
  project: string,
  claims: Claims,
  neighbours: Neighbours,
): string | undefined {
  const fixedPorts = neighbours.ports.filter(({ isEphemeral }) => !isEphemeral)
  const port = new PortSet(fixedPorts).findCommon(claims.ports)
  if (port !== undefined) return `another unit already has the port ${port}`
  const unitPrefixes = longerPrefixes(project, neighbours.projects, '-')
  const group = claims.groups.find(
    (name) =>
      mayBeIn(name, neighbours.groups) || unitPrefixes.some((it) => mayBeginWith(`${name}-`, it)),
  )
  if (group !== undefined) return `another unit already has the group ${describeName(group)}`
  const prefixes = longerPrefixes(project, neighbours.projects, '_')
  const name =
    [...claims.volumes, ...claims.networks].find((each) =>
      prefixes.some((prefix) => mayBeginWith(each, prefix)),
    ) ?? claims.volumes.find((each) => mayBeIn(each, neighbours.volumes))
  if (name !== undefined)
    return `another project already has a volume or network named ${describeName(name)}`
  const container = claims.containerNames.find((each) => mayBeIn(each, neighbours.links))
  return container && `another unit already uses a container named ${describeName(container)}`
}

export function describeName(name: string): string {
  const start = fixedStartOf(name)
  return start === undefined ? name : `${start}…`
}
