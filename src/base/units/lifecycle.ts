/** Hooks are commands that run before a unit's container starts, after it has started, or before it stops. */

/** A command with its `docker exec` or `docker run` flags. */
export interface Hook {
  /** Only for a pre-start hook, which has a container of its own. */
  readonly image?: string
  readonly command: readonly string[]
  /** Each as `NAME=VALUE`. They override the variables of the unit's container. */
  readonly variables: readonly string[]
  readonly user?: string | undefined
  readonly directory?: string | undefined
  readonly isPrivileged: boolean
  /** The line starts with `-`. */
  readonly ignoreFailure: boolean
}

/** The pre-stop hooks of a container, and the time that they have together. */
export interface StopHooks {
  readonly hooks: readonly Hook[]
  readonly limitMs: number
}

/** `index` begins at 0. */
export const hookName = (phase: 'pre-start' | 'post-start' | 'pre-stop', index: number): string =>
  `${phase} hook ${index + 1}`

export const hookFailureMessage = (hook: string, cause: string): string =>
  `its ${hook} has failed: ${cause}`

export const isHookFailureMessage = (message: string): boolean =>
  /^its \S+ hook \d+ has failed: /.test(message)
