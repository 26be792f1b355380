/**
 * The difference between two JSON values. JSON Merge Patch (RFC 7386) would replace a whole array when one item
 * changes, and cannot set a field to null. So this format has three forms:
 * - `[value]` replaces the value.
 * - `[]` removes a field.
 * - `{ name: delta }` changes fields of an object, or items of an array that keeps its length.
 */
export type JsonDelta = readonly [unknown] | readonly [] | { readonly [name: string]: JsonDelta }

type Container = Readonly<Record<string, unknown>>

const isContainer = (value: unknown): value is Container =>
  typeof value === 'object' && value !== null
const lengthOf = (value: Container): number => (Array.isArray(value) ? value.length : -1)
const fieldOf = (value: Container, name: string): unknown =>
  Object.hasOwn(value, name) ? value[name] : undefined

/** Undefined when the values are equal. A field that is `undefined` counts as absent. */
export function deltaOf(before: unknown, after: unknown): JsonDelta | undefined {
  if (before === after) return undefined
  if (after === undefined) return []
  if (!isContainer(before) || !isContainer(after) || lengthOf(before) !== lengthOf(after)) {
    return [after]
  }
  const changes: [string, JsonDelta][] = []
  for (const name of Object.keys(after)) {
    const delta = deltaOf(fieldOf(before, name), after[name])
    if (delta !== undefined) changes.push([name, delta])
  }
  for (const name of Object.keys(before)) {
    if (before[name] !== undefined && !Object.hasOwn(after, name)) changes.push([name, []])
  }
  return changes.length === 0 ? undefined : Object.fromEntries(changes)
}

/** Returns the changed value. It shares its unchanged parts with `before`, which stays as it is. */
export function withDelta(before: unknown, delta: JsonDelta): unknown {
  if (Array.isArray(delta)) return delta[0]
  const fields = new Map(Object.entries(before as Container))
  for (const [name, change] of Object.entries(delta)) {
    const value = withDelta(fields.get(name), change as JsonDelta)
    if (value === undefined) fields.delete(name)
    else fields.set(name, value)
  }
  return Array.isArray(before) ? [...fields.values()] : Object.fromEntries(fields)
}
