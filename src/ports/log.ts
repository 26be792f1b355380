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
