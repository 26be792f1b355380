/**
 * Reads registry credentials from the Docker client's configuration, where `docker login` stores them. The
 * rules are those of github.com/docker/cli: `ResolveAuthConfig`, `ConfigFile.GetAuthConfig` and the two
 * credential stores. `test/platform/docker/config.test.ts` compares the results with the real client.
 */
import { homedir } from 'node:os'
import path from 'node:path'
import { dockerHub } from '../../base/units/registry-name.ts'
import type { RegistryAuth, RegistryCredentials } from '../../ports/engine/registry-auth.ts'
import { runCommand } from '../commands.ts'
import { readTextIfExists } from '../files/file-tree.ts'

/** The key for Docker Hub in `auths`, in `credHelpers` and for credential helpers. */
export const dockerHubKey = 'https://index.docker.io/v1/'
const helperTimeoutMs = 10_000
/** The user name that a credential helper returns with a token. */
const tokenUser = '<token>'

interface DockerConfig {
  readonly auths?: Readonly<Record<string, StoredAuth | undefined>>
  readonly credsStore?: string
  readonly credHelpers?: Readonly<Record<string, string | undefined>>
}

interface StoredAuth {
  /** Base64 of `user:password`. */
  readonly auth?: string
  readonly username?: string
  readonly password?: string
  readonly identitytoken?: string
}

export const dockerConfigDirectory = (): string =>
  process.env['DOCKER_CONFIG'] ?? path.join(homedir(), '.docker')

/**
 * Reads the file for each pull, because a user may log in at any time. A file that cannot be read counts as
 * absent.
 */
export function dockerConfigCredentials(directory = dockerConfigDirectory()): RegistryCredentials {
  return async (registry, signal) => {
    const config = await readConfig(path.join(directory, 'config.json'))
    if (config === undefined) return undefined
    const key = registry === dockerHub ? dockerHubKey : registry
    const helper = config.credHelpers?.[key] ?? config.credsStore
    return helper === undefined || helper === ''
      ? storedAuth(config.auths ?? {}, key)
      : askHelper(helper, key, signal)
  }
}

async function readConfig(file: string): Promise<DockerConfig | undefined> {
  try {
    const config: unknown = JSON.parse((await readTextIfExists(file)) ?? 'null')
    return typeof config === 'object' && config !== null ? config : undefined
  } catch {
    return undefined
  }
}

/** Finds the entry of `key`. Old versions of `docker login` wrote the key with a scheme and a path. */
function storedAuth(
  auths: NonNullable<DockerConfig['auths']>,
  key: string,
): RegistryAuth | undefined {
  const exact = auths[key]
  if (exact !== undefined) return readAuth(exact)
  const legacy = Object.keys(auths).find((each) => hostOf(each) === key)
  return legacy === undefined ? undefined : readAuth(auths[legacy])
}

const hostOf = (key: string): string => key.replace(/^https?:\/\//, '').split('/', 1)[0] ?? ''

function readAuth(stored: StoredAuth | undefined): RegistryAuth | undefined {
  const { auth = '', identitytoken: identityToken = '' } = stored ?? {}
  if (identityToken !== '') return { identityToken }
  const decoded = Buffer.from(auth, 'base64').toString()
  const colon = decoded.indexOf(':')
  if (colon > 0) {
    // An old client padded the password with zero bytes. Docker strips them too.
    const password = decoded.slice(colon + 1).replace(/^\0+|\0+$/g, '')
    return { username: decoded.slice(0, colon), password }
  }
  const { username = '', password = '' } = stored ?? {}
  return username === '' ? undefined : { username, password }
}

/**
 * Undefined when the helper fails or has no credentials: the pull continues without them, as in Docker's
 * client.
 */
async function askHelper(
  helper: string,
  key: string,
  signal: AbortSignal | undefined,
): Promise<RegistryAuth | undefined> {
  try {
    const options = { timeoutMs: helperTimeoutMs, input: key, ...(signal && { signal }) }
    const response = await runCommand(`docker-credential-${helper}`, ['get'], options)
    const { Username: username, Secret: secret } = JSON.parse(response) as Record<string, unknown>
    if (typeof username !== 'string' || typeof secret !== 'string') return undefined
    return username === tokenUser ? { identityToken: secret } : { username, password: secret }
  } catch {
    return undefined
  }
}
