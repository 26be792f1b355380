/** Limits the length of messages. */

/** The maximum number of names that a message lists. */
export const listedNamesMax = 5

/** Returns at most `charactersMax` characters of `text`. A final `…` shows that characters are missing. */
export const cutText = (text: string, charactersMax: number): string =>
  text.length <= charactersMax ? text : `${text.slice(0, charactersMax - 1).toWellFormed()}…`

/** Returns `a, b`, or `a, b, c, d, e and 12 more`. */
export function listNames(names: readonly string[], separator = ', '): string {
  const named = names.slice(0, listedNamesMax).join(separator)
  return names.length > listedNamesMax
    ? `${named} and ${names.length - listedNamesMax} more`
    : named
}

/** `2030-01-31`, in UTC. A time that `Date` cannot hold counts as very late. */
export const dayOf = (ms: number): string => new Date(Math.min(ms, 8e15)).toISOString().slice(0, 10)
