/** Decides which units may use a secret, and which machines may read it. */
import { JangadaError } from '../../base/errors.ts'
import type { SecretRecord } from '../records/trust-schemas.ts'
import { coversName } from './token-limits.ts'

type Secret = Pick<SecretRecord, 'name' | 'units' | 'project'>

/** Undefined when the unit may use the secret. */
export const secretUseRefusal = (unit: string, secret: Secret): JangadaError | undefined =>
  coversName(secret, unit) ? undefined : notAllowedError(unit, secret.name)

/**
 * Like `secretUseRefusal`, for a unit that is submitted with a limited token. Such a token gives no access to
 * what belongs to other teams. So an administrator must have allowed the secret for the unit by name. Without
 * this rule, a team could also submit a unit that waits for a secret that another team will create. The pattern
 * of a project's secret does not count, because no administrator has chosen it.
 */
export const limitedTokenSecretRefusal = (
  unit: string,
  name: string,
  secret: Secret | undefined,
): JangadaError | undefined =>
  secret?.units !== undefined && secret.project === undefined && coversName(secret, unit)
    ? undefined
    : notAllowedError(unit, name)

const notAllowedError = (unit: string, name: string): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', `${unit} may not use the secret ${name}`, {
    hint: `an administrator can allow it: jangada secret allow ${name} ${unit}`,
  })

/** The cluster's records about a secret that a machine asks for. */
export interface SecretRequestFacts {
  readonly unit: string
  readonly name: string
  /** The unit is placed on the machine that asks. */
  readonly isPlaced: boolean
  /** The names of the secrets in the unit's file. */
  readonly unitSecrets: readonly string[]
  /** Undefined when the secret does not exist. */
  readonly record: Secret | undefined
}

/** Undefined when the machine may read the secret. */
export function secretRequestRefusal({
  unit,
  name,
  isPlaced,
  unitSecrets,
  record,
}: SecretRequestFacts): JangadaError | undefined {
  if (!isPlaced) return new JangadaError('JGD_FORBIDDEN', `${unit} is not placed on this machine`)
  // A voter cannot read the environment files of the machine. If `$FLAGS` comes from such a file, the voter
  // does not find the secret in `docker run $FLAGS --secret=key app`, because `$FLAGS` might contain the image name,
  // which ends the options.
  if (!unitSecrets.includes(name)) {
    return new JangadaError(
      'JGD_FORBIDDEN',
      `the file of ${unit} does not name the secret ${name}`,
      {
        hint: 'write --secret directly after "docker run": behind a variable of an environment file, it may not be found',
      },
    )
  }
  return record === undefined ? unknownSecretError(name) : secretUseRefusal(unit, record)
}

export const unknownSecretError = (name: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the secret ${name} does not exist`, {
    hint: `jangada secret set ${name}`,
  })
