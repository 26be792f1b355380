/**
 * A context is a name for an endpoint and its credentials. Each context is one file, and a separate file contains the
 * name of the current context. So commands that run at the same time cannot undo each other's changes. The addresses that a
 * context has learned have a file of their own for the same reason: any command may write them.
 */
import { JangadaError } from '../../../base/errors.ts'
import { validAddresses } from '../../../base/network/failover.ts'
import type { ConfigFiles } from '../../../ports/files/config-files.ts'
import type { KnownAddresses } from '../../../ports/network/http-client.ts'
import { usageError } from '../command.ts'

export interface Context {
  readonly name: string
  /** Undefined for the socket of this machine's node. */
  readonly endpoint: string | undefined
  readonly token: string | undefined
}

/** This context always exists, and has no file. */
export const localContext: Context = { name: 'local', endpoint: undefined, token: undefined }

const folder = 'contexts'
const currentFile = 'current-context'
const fileOf = (name: string): string => `${folder}/${name}.json`
const addressesFileOf = (name: string): string => `addresses/${name}.json`

export const isContextName = (name: string): boolean =>
  /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/.test(name)

/** The names of all contexts, beginning with `local`. */
export async function contextNames(files: ConfigFiles): Promise<string[]> {
  const saved = (await files.list(folder))
    .filter((file) => file.endsWith('.json'))
    .map((file) => file.slice(0, -'.json'.length))
  return [...new Set([localContext.name, ...saved.filter(isContextName)])]
}

export const unknownContextError = (name: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the context "${name}" does not exist`, {
    hint: '"jangada context ls" lists the contexts; "jangada context use NAME" chooses one',
  })

/** Rejects with JGD_NOT_FOUND if there is no file, or with JGD_USAGE if it is damaged or has an unknown version. */
export async function readContext(files: ConfigFiles, name: string): Promise<Context> {
  if (name === localContext.name) return localContext
  const text = isContextName(name) ? await files.read(fileOf(name)) : undefined
  if (text === undefined) throw unknownContextError(name)
  const saved = parseContextFile(text)
  if (saved !== undefined) return { name, ...saved }
  throw usageError(
    `${files.pathOf(fileOf(name))} is damaged, or a newer release has written it`,
    `jangada context add ${name} --replace --endpoint ENDPOINT, with its credentials`,
  )
}

/** Returns undefined for an invalid file. Discards the error of `JSON.parse`, because it could quote the token. */
function parseContextFile(text: string): Omit<Context, 'name'> | undefined {
  try {
    const { v, endpoint, token } = JSON.parse(text) as Record<string, unknown>
    if (v !== 1 || typeof endpoint !== 'string') return undefined
    return token === undefined || typeof token === 'string' ? { endpoint, token } : undefined
  } catch {
    return undefined
  }
}

export function saveContext(files: ConfigFiles, { name, endpoint, token }: Context): Promise<void> {
  const saved = { v: 1, endpoint, token }
  return files.write(fileOf(name), `${JSON.stringify(saved, undefined, 2)}\n`)
}

export async function removeContext(files: ConfigFiles, name: string): Promise<void> {
  await files.remove(fileOf(name))
  await files.remove(addressesFileOf(name))
}

type NamedEndpoint = Pick<Context, 'name' | 'endpoint'>

/** Never rejects: a context works without these addresses, and learns them again. */
export async function readAddresses(
  files: ConfigFiles,
  { name, endpoint }: NamedEndpoint,
): Promise<KnownAddresses> {
  try {
    const saved = JSON.parse((await files.read(addressesFileOf(name))) ?? '') as KnownAddresses &
      NamedEndpoint
    const addresses = saved.endpoint === endpoint ? validAddresses(saved.addresses) : []
    const lastUsed = addresses.find((each) => each === saved.lastUsed)
    return { addresses, ...(lastUsed !== undefined && { lastUsed }) }
  } catch {
    return { addresses: [] }
  }
}

/** Never rejects, because the directory may be read-only. */
export function saveAddresses(
  files: ConfigFiles,
  { name, endpoint }: NamedEndpoint,
  known: KnownAddresses,
): Promise<void> {
  const file = addressesFileOf(name)
  const text = `${JSON.stringify({ endpoint, ...known }, undefined, 2)}\n`
  return (known.addresses.length === 0 ? files.remove(file) : files.write(file, text)).catch(
    () => undefined,
  )
}

/** The name that `jangada context use` has saved, or `local` if no name is saved. */
export const currentContextName = async (files: ConfigFiles): Promise<string> =>
  (await files.read(currentFile))?.trim() ?? localContext.name

export const setCurrentContext = (files: ConfigFiles, name: string): Promise<void> =>
  name === localContext.name ? files.remove(currentFile) : files.write(currentFile, `${name}\n`)
