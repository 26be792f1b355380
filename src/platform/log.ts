/** Implements `ports/Log` with pino: one JSON object on each line. */
import { escapeTerminalControls } from '../base/text/control-characters.ts'
import { describeError } from '../base/errors.ts'
import type { Log, LogFields } from '../ports/log.ts'
import { LogWriter } from './log-writer.ts'

export type LogLevel = 'debug' | 'info' | 'warn' | 'error'

export interface LogOptions {
  readonly level: LogLevel
  /** A file descriptor. The default is 1, which systemd's journal reads. */
  readonly descriptor?: number
  /** Receives each line, instead of the descriptor. */
  readonly write?: (line: string) => void
}

export interface OpenLog {
  readonly log: Log
  /** Writes all buffered lines. This also happens when the process exits. */
  readonly flush: () => void
}

/** Loads pino on first use, because commands that only print a table never need it. */
export async function openLog(options: LogOptions): Promise<OpenLog> {
  const { pino } = await import('pino')
  const { write } = options
  const writer =
    write === undefined ? openWriter(options.descriptor ?? 1) : { write, flush: () => undefined }
  const logger = pino(
    {
      level: options.level,
      base: null,
      timestamp: () => `,"time":"${new Date().toISOString()}"`,
      messageKey: 'message',
      formatters: { level: (label) => ({ level: label }) },
      // JSON escapes only the 32 C0 control characters, and the log may be going to a terminal.
      hooks: { streamWrite: escapeTerminalControls },
    },
    writer,
  )
  return { log: toLog(logger), flush: () => writer.flush() }
}

interface PinoLike {
  debug(fields: object, message: string): void
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
  child(fields: Record<string, unknown>): PinoLike
}

function toLog(logger: PinoLike): Log {
  return {
    debug: (message, fields) => logger.debug(serializeErrors(fields), message),
    info: (message, fields) => logger.info(serializeErrors(fields), message),
    warn: (message, fields) => logger.warn(serializeErrors(fields), message),
    error: (message, fields) => logger.error(serializeErrors(fields), message),
    child: (fields) => toLog(logger.child(serializeErrors(fields))),
  }
}

/**
 * Replaces errors by their text: an `Error` has no enumerable fields of its own and would be logged as `{}`.
 */
function serializeErrors(fields: LogFields | undefined): Record<string, unknown> {
  const converted: Record<string, unknown> = {}
  for (const [key, value] of Object.entries(fields ?? {})) {
    converted[key] = value instanceof Error ? describeError(value) : value
  }
  return converted
}

function openWriter(descriptor: number): LogWriter {
  const writer = new LogWriter(descriptor)
  process.once('exit', () => writer.flush())
  return writer
}
