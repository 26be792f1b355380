/** Finds the keys of a Compose file that no limited token may use, by the table in `core/units/limits/settings.ts`. */
import { rowsOf } from '../units/limits/settings.ts'
import type { Mapping, Problem, Value } from './values.ts'

/** The first key that has no row, or whose row allows it to nobody. Unknown `x-` keys have no effect, and pass. */
export function findKeyWithoutPermission(root: Mapping): Problem | undefined {
  const rows = rowsOf('compose')
  const parents = new Set(rows.keys().flatMap(parentsOf))
  const isListed = (path: string): boolean => rows.has(path) || parents.has(path)
  const find = (value: Value, start: string): Problem | undefined => {
    if (value.kind === 'scalar') return undefined
    if (value.kind === 'list') return value.items.map((item) => find(item, start)).find(Boolean)
    for (const [key, child] of value.entries) {
      const path = isListed(`${start}*`) ? `${start}*` : `${start}${key}`
      if (path === '/services' || (key.startsWith('x-') && !isListed(path))) continue
      if (!isListed(path) || rows.get(path)?.who === 'nobody') {
        const { file, line } = child.at
        return { file, line, reason: `a limited token may not use the key ${key}` }
      }
      const problem = parents.has(path) ? find(child, `${path}.`) : undefined
      if (problem !== undefined) return problem
    }
    return undefined
  }
  const services = root.entries.get('services')
  const all = services?.kind === 'mapping' ? [...services.entries.values()] : []
  return find(root, '/') ?? all.map((service) => find(service, '')).find(Boolean)
}

/** `a` and `a.b` for `a.b.c`. */
const parentsOf = (path: string): string[] =>
  [...path.matchAll(/\./g)].map(({ index }) => path.slice(0, index))
