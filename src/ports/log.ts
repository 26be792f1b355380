/**
 * Structured log lines. `fields` must never contain secrets, or the environment variables or command lines of units.
 */
export interface Log {
  debug(message: string, fields?: LogFields): void
  info(message: string, fields?: LogFields): void
  warn(message: string, fields?: LogFields): void
  error(message: string, fields?: LogFields): void
  /** A log that adds `fields` to every line. */
  child(fields: LogFields): Log
}

export type LogFields = Readonly<Record<string, unknown>>

/** The warning of work that is tried again and again. A cause is logged once, until it changes or the work succeeds. */
export class FailureWarning {
  readonly #log: Pick<Log, 'warn'>
  /** Undefined while the latest attempt has succeeded. */
  #cause: string | undefined

  constructor(log: Pick<Log, 'warn'>) {
    this.#log = log
  }

  get isFailing(): boolean {
    return this.#cause !== undefined
  }

  failed(message: string, fields: LogFields & { readonly cause: string }): void {
    if (fields.cause !== this.#cause) this.#log.warn(message, fields)
    this.#cause = fields.cause
  }

  succeeded(): void {
    this.#cause = undefined
  }
}
