/**
 * Converts image names to the form that Docker's engine uses, so that names in units can be compared with the
 * names that the engine reports.
 */

/** Docker's own registry. The engine omits this prefix and `library/` from image names. */
const dockerHubPrefix = /^(?:index\.)?docker\.io\//

/**
 * `busybox`, `docker.io/library/busybox` and `busybox:latest` become `busybox:latest`. A name with a digest
 * has no tag: `app:1@sha256:…` becomes `app@sha256:…`. An image id (`sha256:…`) stays as it is.
 */
export function normalizeImageName(reference: string): string {
  const shortName = reference.replace(dockerHubPrefix, '').replace(/^library\//, '')
  const [name = '', digest] = shortName.split('@')
  const slash = name.lastIndexOf('/')
  const colon = name.indexOf(':', slash + 1)
  if (digest !== undefined) return `${colon < 0 ? name : name.slice(0, colon)}@${digest}`
  return colon < 0 ? `${name}:latest` : name
}
