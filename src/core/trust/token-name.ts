/** The name of an API token says who holds it. Events, revisions and the audit log keep a copy of it. */
import { authorKinds } from '../../base/author.ts'

const tokenNameLengthMax = 63

/** A reader would take these for the cluster, or for a caller without a token. */
const reservedNames: ReadonlySet<string> = new Set([
  ...authorKinds,
  'anonymous',
  'cluster',
  'jangada',
  'machine',
])

/** Undefined for a valid name. With so few characters, a name cannot imitate a unit or a text such as `root on n1`. */
export function whyNotTokenName(name: string): string | undefined {
  if (name.length > tokenNameLengthMax || !/^[a-z][a-z0-9-]*$/.test(name))
    return `a name has up to ${tokenNameLengthMax} lower-case letters, digits and "-", and begins with a letter`
  if (/^[0-9a-f]{16,}$/.test(name)) return 'it looks like the id of a token or machine'
  return reservedNames.has(name) ? 'it is reserved for the cluster' : undefined
}

export interface TokenIdentity {
  readonly id: string
  readonly name?: string | undefined
}

/** A token without a name is known by its id. */
export const nameOrId = (token: TokenIdentity): string => token.name ?? token.id
