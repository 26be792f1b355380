/** Decides which units may use a secret, and which machines may read it. */
import { JangadaError } from '../../base/errors.ts'
import { isLegoSecret, isLegoUnit, legoJob } from '../../base/network/lego.ts'
import type { HostOwner } from '../../base/network/proxy.ts'
import { isProjectName } from '../../base/units/projects.ts'
import type { SecretRecord } from '../records/schemas/trust.ts'
import { allowsUnit, parseUnitPattern, type TokenLimits } from './token-limits.ts'

type Secret = Pick<SecretRecord, 'name' | 'units' | 'project'>

/** The entry of a secret's allowlist for all units of a project. No unit has a slash in its name. */
export const projectEntry = (project: string): string => `project/${project}`

/** An entry of an allowlist in its stored form: `project/NAME`, or a pattern of units. Undefined if it is neither. */
export function parseAllowlistEntry(text: string): string | undefined {
  const [, project] = /^project\/(.*)$/s.exec(text) ?? []
  if (project === undefined) return parseUnitPattern(text)
  return isProjectName(project) ? text : undefined
}

const allowsProject = (secret: Secret | undefined, project: string | undefined): boolean =>
  project !== undefined && secret?.units?.includes(projectEntry(project)) === true

/** Returns an error if the unit is not allowed to use the secret. `project` is the one that owns the unit. */
export function checkUnitMayUseSecret(
  { name, project }: { readonly name: string; readonly project: string | undefined },
  secret: Secret,
): JangadaError | undefined {
  if (isLegoSecret(secret.name)) return reservedSecretError(secret.name)
  if (allowsUnit(secret, name) || allowsProject(secret, project)) return undefined
  return notAllowedError(project === undefined ? name : projectEntry(project), secret.name)
}

/** The entry of an allowlist that covers all replicas of a unit's service. */
export const entryFor = (unit: string, project: string | undefined): string =>
  project === undefined ? unit.replace(/@.*\./s, '@*.') : projectEntry(project)

/**
 * Like `checkUnitMayUseSecret`, for a unit submitted with a limited token (limited to some units or machines).
 * A limited token must not give access to the secrets of other teams. So the secret must exist, and an administrator
 * must have put the unit on its `units` allowlist. Otherwise a team could name a secret that does not exist yet, and
 * read it once another team creates it. The allowlist of a Compose project's secret is ignored, because no
 * administrator wrote it.
 *
 * A token that is limited only to machines can give its unit any name, including one on the allowlist of another team.
 * So that token may use only secrets that are allowed for all units. Likewise, a token for a project chooses the names
 * of its services. It may use the secrets that are allowed for its project, or for all units.
 */
export function checkLimitedTokenMayUseSecret(
  limits: TokenLimits,
  unit: string,
  name: string,
  secret: Secret | undefined,
): JangadaError | undefined {
  if (isLegoSecret(name)) return reservedSecretError(name)
  const hasAllowlist = secret?.units !== undefined && secret.project === undefined
  const isForAll = hasAllowlist && allowsUnit(secret, '*.service')
  if (limits.project !== undefined) {
    if (isForAll || allowsProject(secret, limits.project)) return undefined
    return notAllowedError(projectEntry(limits.project), name)
  }
  if (limits.units !== undefined)
    return hasAllowlist && allowsUnit(secret, unit) ? undefined : notAllowedError(unit, name)
  if (isForAll) return undefined
  return new JangadaError(
    'JGD_FORBIDDEN',
    `${unit} may not use the secret ${name}: a token that is limited only to machines may use only secrets that are allowed for '*'`,
    {
      hint: 'create a token that is also limited to unit names: jangada token add --scope deploy --units PATTERN',
    },
  )
}

/** The command that replaces the allowlist of a secret with `entries`. */
export function allowCommand(name: string, entries: readonly string[]): string {
  const words = entries.map((entry) => (entry.includes('*') ? `'${entry}'` : entry))
  return `jangada secret allow ${name} ${words.join(' ')}`
}

export interface LoginFault {
  readonly kind: 'missing' | 'forbidden' | 'malformed'
  /** Continues "the secret …". */
  readonly text: string
  /** The command that repairs it. */
  readonly next: string
}

/** Why the secret `name` cannot be the login of a route of this service. */
export function findLoginFault(
  { service, project }: HostOwner,
  name: string,
  secret: SecretRecord | undefined,
): LoginFault | undefined {
  const next = `htpasswd -nB USER | jangada secret set ${name}`
  if (secret === undefined) return { kind: 'missing', text: 'does not exist', next }
  if (checkUnitMayUseSecret({ name: service, project }, secret) !== undefined) {
    const allow = allowCommand(name, [entryFor(service, project)])
    return { kind: 'forbidden', text: `is not allowed for ${service}`, next: allow }
  }
  return secret.hasUsers ? undefined : { kind: 'malformed', text: 'is no list of users', next }
}

const reservedSecretError = (name: string): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', `the secret ${name} is reserved for the DNS challenge`, {
    hint: 'store a secret with another name',
  })

/** `secret allow` replaces the list. The hint cannot name the other entries, because limited tokens read it. */
const notAllowedError = (unit: string, name: string): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', `${unit} may not use the secret ${name}`, {
    hint: `an administrator can allow it, together with the secret's other users: jangada secret allow ${name} ${unit}`,
  })

/** The cluster's records about a secret that a machine asks for. */
export interface SecretRequestFacts {
  readonly unit: string
  /** The project that owns the unit. */
  readonly project?: string | undefined
  /** The job of which the unit is an instance. */
  readonly job?: string | undefined
  readonly name: string
  /** The unit is placed on the machine that asks, and is not displaced. */
  readonly isPlaced: boolean
  /** The names of the secrets in the unit's file. */
  readonly unitSecrets: readonly string[]
  /** Undefined when the secret does not exist. */
  readonly record: Secret | undefined
}

/** Returns an error if the machine is not allowed to read the secret. */
export function checkMachineMayReadSecret({
  unit,
  project,
  job,
  name,
  isPlaced,
  unitSecrets,
  record,
}: SecretRequestFacts): JangadaError | undefined {
  if (!isPlaced) return new JangadaError('JGD_FORBIDDEN', `${unit} is not placed on this machine`)
  // The voter that handles this request parses the unit file, but cannot expand variables from the machine's
  // `EnvironmentFile=`. In `docker run $FLAGS --secret=key app`, parsing stops at `$FLAGS`, which could contain the
  // image name. The voter therefore misses the `--secret`. The hint below is for that case.
  if (!unitSecrets.includes(name)) {
    return new JangadaError(
      'JGD_FORBIDDEN',
      `the file of ${unit} does not name the secret ${name}`,
      {
        hint: 'put --secret directly after "docker run"; it may be missed if it comes after a variable from EnvironmentFile=',
      },
    )
  }
  if (record === undefined) return unknownSecretError(name)
  if (job === legoJob && isLegoUnit(unit) && isLegoSecret(name)) return undefined
  return checkUnitMayUseSecret({ name: unit, project }, record)
}

export const unknownSecretError = (name: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the secret ${name} does not exist`, {
    hint: `jangada secret set ${name}`,
  })
