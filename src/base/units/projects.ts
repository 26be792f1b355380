/**
 * The names of Compose projects and their units, and an interface for reading the project files on the user's computer.
 */
import { JangadaError } from '../errors.ts'
import type { FileAccess } from './blobs.ts'
import { sumOf } from '../collections/sum.ts'

/** Limited because a deployment must fit into a single transaction, which has two operations for each service. */
export const projectServicesMax = 200
/** Limited because a deployment checks the file of each unit. */
export const projectUnitsMax = 5000

/** For all services of a deployment together. The project's record has these texts once for each of its five revisions. */
export const composeTextBytesMax = 32_768

/** Compose's rule for project names, with a limit that leaves space for the names of units, volumes and secrets. */
export const isProjectName = (text: string): boolean => /^[a-z0-9][a-z0-9_-]{0,62}$/.test(text)

/** Throws JGD_TOO_MANY if the services have more than `projectUnitsMax` units. */
export function requireUnitCount(
  services: readonly { readonly replicas: number | 'global' }[],
): void {
  const count = sumOf(services, ({ replicas }) => (replicas === 'global' ? 1 : replicas))
  if (count <= projectUnitsMax) return
  throw new JangadaError('JGD_TOO_MANY', `a project can have at most ${projectUnitsMax} containers`)
}

/** The template name that stands for all instances of a service, such as `shop-web@.service`. No unit has this name. */
export const templateOfService = (project: string, service: string): string =>
  `${project}-${service}@.service`

export const scheduleOfService = (project: string, service: string): string =>
  `${project}-${service}`

/** The name that a service of a project has in the cluster. */
export const serviceNameOf = (
  project: string,
  { name, replicas }: { readonly name: string; readonly replicas: number | 'global' },
): string =>
  replicas === 'global' ? `${project}-${name}.service` : templateOfService(project, name)

/** The first unit of a service, even if it has no replica: `shop-web@1.service`, or `shop-web.service` if it is global. */
export const firstUnitOf = (...service: Parameters<typeof serviceNameOf>): string =>
  serviceNameOf(...service).replace('@', '@1')

/** The inverse of `serviceNameOf`: `web` for `shop-web@.service`. */
export const nameInProject = (project: string, service: string): string =>
  service.slice(project.length + 1).replace(/@?\.service$/, '')

/** Reads as an empty file. Projects use it for a file that may be absent: `${KEY_FILE:-/dev/null}`. */
export const nullDevice = '/dev/null'

/** The computer on which a user deploys a project. Paths are absolute. */
export interface LocalComputer {
  readonly variables: Readonly<Record<string, string | undefined>>
  readonly workingDirectory: string
  readonly homeDirectory: string
  /** The client has sent only the Compose file, so nothing is known about the other files of its computer. */
  readonly hasOnlyComposeFile?: true
  /** Undefined when there is no such file. Throws JGD_USAGE when it cannot be read. */
  read(path: string): Uint8Array | undefined
  /** Follows links. Undefined when nothing has this path. `other` is a socket, a device or a pipe. */
  kindOf(path: string): 'file' | 'directory' | 'other' | undefined
  /** Follows links. Throws JGD_USAGE when nothing has this path. */
  accessOf(path: string): FileAccess
  /** The names in a directory. Throws JGD_USAGE when it cannot be read. */
  list(path: string): readonly string[]
}

/** The longest grace period that `--timeout` can give a container: one day, which is well within the range of timers. */
export const stopGraceMsMax = 86_400_000
