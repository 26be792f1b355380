/** Finds the registry of an image by the rules of Docker's own client. */

/** The name of Docker's registry in image names. */
export const dockerHub = 'docker.io'
const dockerHubNames: ReadonlySet<string> = new Set([
  dockerHub,
  'index.docker.io',
  'registry-1.docker.io',
  'registry.hub.docker.com',
])

/**
 * Returns `docker.io` for `busybox` and `team/app`, and `10.0.0.1:5000` for `10.0.0.1:5000/app`. The text before the
 * first slash is a registry only if it has a dot, a colon or a capital letter, or is `localhost`. Otherwise it is a
 * namespace on Docker Hub (`splitDockerDomain` of github.com/distribution/reference).
 */
export function registryOfImage(reference: string): string {
  const slash = reference.indexOf('/')
  const first = reference.slice(0, Math.max(0, slash))
  const isHost = /[.:]/.test(first) || first === 'localhost' || first !== first.toLowerCase()
  return isHost ? normalizeRegistryName(first) : dockerHub
}

/**
 * Normalizes a registry's name or URL: `https://registry.example.com/v1/` becomes `registry.example.com`, and
 * each name of Docker's registry becomes `docker.io`.
 */
export function normalizeRegistryName(text: string): string {
  const host =
    text
      .trim()
      .replace(/^[a-z]+:\/\//i, '')
      .split('/', 1)[0] ?? ''
  return dockerHubNames.has(host) ? dockerHub : host
}

/** Whether `text` is a host name or an address, with or without a port. */
export const isRegistryName = (text: string): boolean =>
  text.length <= 260 && /^(?:[A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:]+\])(?::\d{1,5})?$/.test(text)
