/** Whether two values have the same JSON, in any order of the keys. */
export const sameJson = (a: unknown, b: unknown): boolean => toSortedJson(a) === toSortedJson(b)

const toSortedJson = (value: unknown): string | undefined =>
  JSON.stringify(value, (_key, part: unknown) =>
    typeof part === 'object' && part !== null && !Array.isArray(part)
      ? Object.fromEntries(Object.entries(part).toSorted(([x], [y]) => (x < y ? -1 : 1)))
      : part,
  )
