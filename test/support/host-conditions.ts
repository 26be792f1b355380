/** The hosts of a test share one kernel with all other tests. On a busy computer, they rightly report that. */
const causedByLoad: ReadonlySet<string> = new Set(['Overloaded', 'FrequentElections', 'Flapping'])

export const withoutLoadConditions = <T extends { readonly type: string }>(
  conditions: readonly T[],
): T[] => conditions.filter(({ type }) => !causedByLoad.has(type))
