/** Whether two values have the same JSON, in any order of the keys. Both must be plain data. */
export function sameJson(a: unknown, b: unknown): boolean {
  if (a === b) return true
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false
  if (Array.isArray(a) && Array.isArray(b))
    return a.length === b.length && a.every((item, at) => sameJson(item, b[at]))
  if (Array.isArray(a) || Array.isArray(b)) return false
  return (
    Object.keys(a).every((key) => sameJson(fieldOf(a, key), fieldOf(b, key))) &&
    Object.keys(b).every((key) => Object.hasOwn(a, key) || fieldOf(b, key) === undefined)
  )
}

const fieldOf = (value: object, key: string): unknown =>
  Object.hasOwn(value, key) ? (value as Record<string, unknown>)[key] : undefined
