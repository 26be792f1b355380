/** The names of projects and of their units. */

/** Compose's rule for project names, with a limit that leaves room for the names of units, volumes and secrets. */
export const isProjectName = (text: string): boolean => /^[a-z0-9][a-z0-9_-]{0,62}$/.test(text)

/** `shop-web@1.service`, `shop-web@2.service`, …; for a global service, `shop-web.service`. */
export function unitsOfService(
  project: string,
  { name, replicas }: { readonly name: string; readonly replicas: number | 'global' },
): readonly string[] {
  if (replicas === 'global') return [`${project}-${name}.service`]
  return Array.from({ length: replicas }, (_, at) => `${project}-${name}@${at + 1}.service`)
}
