/** Implements `ports/Log` with pino: one JSON object on each line. */
import type { DestinationStream } from 'pino'
import { escapeTerminalControls } from '../base/text/control-characters.ts'
import { describeError } from '../base/errors.ts'
import type { Log, LogFields } from '../ports/log.ts'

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
  /** Writes all buffered lines. Call it before `process.exit`. */
  readonly flush: () => void
}

/** Lines are buffered up to this size or for one flush period, so that logging rarely does I/O. */
const bufferBytes = 4096
const flushPeriodMs = 200

/** Loads pino on first use, because commands that only print a table never need it. */
export async function openLog(options: LogOptions): Promise<OpenLog> {
  const { pino } = await import('pino')
  const { write } = options
  const descriptor =
    write === undefined
      ? pino.destination({
          dest: options.descriptor ?? 1,
          sync: false,
          minLength: bufferBytes,
          periodicFlush: flushPeriodMs,
        })
      : undefined
  const destination: DestinationStream = descriptor ?? { write: write ?? (() => undefined) }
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
    destination,
  )
  return { log: toLog(logger), flush: () => flushDescriptor(descriptor) }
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

/**
 * pino's writer throws when its descriptor is not open yet, just after the start. Almost nothing is lost
 * then.
 */
function flushDescriptor(descriptor: { flushSync(): void } | undefined): void {
  try {
    descriptor?.flushSync()
  } catch {
    // The process is ending, and there is no place left to report that its log could not be written.
  }
}
