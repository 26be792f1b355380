/**
 * Limits the size of a unit file after its variables and specifiers are expanded. Without a limit, a 100 kB file that
 * references a 50 kB variable two thousand times would expand to 100 MB, on the main thread of every
 * member that reads the file.
 */

/**
 * The limit for all words of one unit together, after specifiers and variables are expanded. Linux passes at
 * most 2 MiB of arguments and environment to a program.
 */
export const expandedCharactersMax = 1024 * 1024
/**
 * The maximum total number of characters in the files that one unit reads on its machine (`EnvironmentFile=`,
 * `--env-file`). A file that is named twice counts twice.
 */
export const fileCharactersMax = 8 * 1024 * 1024

/**
 * Tracks how many characters are left before a size limit is reached. Invariant: once `refusalReason` is set, it stays
 * set, and `spend` returns false.
 */
export class Budget {
  #left: number
  /** The message for the author of the file when the limit is exceeded. */
  readonly reason: string
  #refusalReason: string | undefined

  constructor(left: number, reason: string) {
    this.#left = left
    this.reason = reason
  }

  /** Why the unit is refused. Undefined while the unit is within the limit. */
  get refusalReason(): string | undefined {
    return this.#refusalReason
  }

  /**
   * Deducts `characters` from the budget. Call it before copying the text. Returns false when the text would exceed the
   * limit.
   */
  spend(characters: number): boolean {
    if (this.#refusalReason !== undefined) return false
    this.#left -= characters
    if (this.#left < 0) this.#refusalReason = this.reason
    return this.#left >= 0
  }

  /** Refuses the unit for `reason`, unless it is refused already. */
  refuse(reason: string): void {
    this.#refusalReason ??= reason
  }
}

export const wordBudget = (): Budget =>
  new Budget(
    expandedCharactersMax,
    `the words of a unit may have at most ${expandedCharactersMax} characters after its specifiers and variables are replaced`,
  )

export const fileBudget = (): Budget =>
  new Budget(
    fileCharactersMax,
    `the files that a unit reads may have at most ${fileCharactersMax} characters in total`,
  )
