/** The volumes, networks, configs and secrets that a Compose file declares at its top level. */
import type { ServiceContext } from './plan.ts'
import type { Field } from './values.ts'

/** Every engine has these networks. */
export const builtInNetworks: readonly string[] = ['host', 'bridge', 'none']

/** The keys with which a volume asks for standby copies. */
export const copyKeys = ['x-copies', 'x-copy-interval', 'x-failover']

/** The full name of a top-level volume, network, config or secret. */
export function declaredName(
  project: string,
  key: string,
  declared: Field,
): { name: string; isExternal: boolean } {
  const external = declared.get('external')
  const isExternal = external.isMapping || external.boolean() === true
  const given =
    declared.get('name').text() ?? (external.isMapping ? external.get('name').text() : undefined)
  if (given === '') declared.get('name').error('the name is empty. Is a variable not set?')
  return { name: given || (isExternal ? key : `${project}_${key}`), isExternal }
}

/** The declaration of `key` at the top level. Undefined, with an error at `use`, when there is none. */
export function declarationOf(
  { root }: ServiceContext,
  section: string,
  key: string,
  use: Field,
): Field | undefined {
  const all = root.get(section)
  const declared = all.get(key)
  if (all.value?.kind === 'mapping' && all.value.entries.has(key)) return declared
  return use.error(`${key} is not declared. Add it under "${section}" at the top level`)
}
