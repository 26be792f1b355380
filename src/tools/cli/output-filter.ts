/**
 * Commands can write to the terminal only through these functions. Names, messages and output come from machines and
 * containers, and an escape sequence in them could forge rows of a table or change the terminal. `runCli` gives every
 * command these functions instead of the raw output functions, so that no command can forget to escape.
 */
import {
  escapeControlCharacters,
  escapeTerminalControls,
} from '../../base/text/control-characters.ts'
import { utf8 } from '../../base/encoding/bytes.ts'
import { hasColour, type Paint, painter, type Span, withoutColours } from './colour.ts'
import type { CliEnvironment } from './environment.ts'
import { NamePrinter } from './name-printer.ts'

/** A line without its newline. */
export type Line = string | readonly Span[]

export interface CommandOutput {
  /** Tables, and the plain strings in `printLines` and `stderr`, pass through it. */
  readonly names: NamePrinter
  /**
   * Prints a string as one line, and adds no newline. Prints a list with a newline after each line. Control characters
   * and line breaks within a line are escaped.
   */
  readonly printLines: (lines: string | readonly Line[]) => void
  readonly stderr: (lines: string | readonly Line[]) => void
  /**
   * Colours a text for `stdoutBytes` or `printText`. `printLines` and `stderr` would escape the colour codes, so pass
   * spans to them instead.
   */
  readonly paint: Paint
  /**
   * Prints unit output, file contents and values byte for byte, unless the stream is a terminal. On a terminal,
   * only newlines, tabs and colours are kept, and other control characters are escaped. With `NO_COLOR`, the colours
   * are removed too.
   */
  readonly stdoutBytes: (bytes: Uint8Array) => Promise<void>
  readonly stderrBytes: (bytes: Uint8Array) => Promise<void>
  /** Prints a text of several lines, such as JSON. On a terminal, it escapes the same characters as `stdoutBytes`. */
  readonly printText: (text: string) => void
  /** Nothing is escaped. Use this only for prompts, and for a program that the user has attached to the terminal. */
  readonly unfiltered: Pick<CliEnvironment, 'stderr' | 'stdoutBytes' | 'stderrBytes'>
}

export type CommandEnvironment = Omit<CliEnvironment, keyof CommandOutput | 'stdout'> &
  CommandOutput

export function filterOutput(environment: CliEnvironment): CommandEnvironment {
  const { stdout, stderr, stdoutBytes, stderrBytes, isOutputTty, isErrorTty } = environment
  const hasOutputColour = hasColour(isOutputTty, environment.colourVariables)
  const hasErrorColour = hasColour(isErrorTty, environment.colourVariables)
  const paint = painter(hasOutputColour)
  const paintError = painter(hasErrorColour)
  const filter = terminalFilter(hasOutputColour)
  const filterError = terminalFilter(hasErrorColour)
  const names = new NamePrinter()
  return {
    ...environment,
    names,
    printLines: (lines) => stdout(escapeLines(lines, paint, names)),
    stderr: (lines) => stderr(escapeLines(lines, paintError, names)),
    paint,
    stdoutBytes: isOutputTty ? filterBytes(stdoutBytes, filter) : stdoutBytes,
    stderrBytes: isErrorTty ? filterBytes(stderrBytes, filterError) : stderrBytes,
    printText: (text) => stdout(isOutputTty ? filter(text) : text),
    unfiltered: { stderr, stdoutBytes, stderrBytes },
  }
}

/** Escapes before it removes colour codes. Otherwise the text around a removed code could form a new code. */
const terminalFilter = (keepsColours: boolean): ((text: string) => string) =>
  keepsColours ? escapeTerminalControls : (text) => withoutColours(escapeTerminalControls(text))

function escapeLines(lines: string | readonly Line[], paint: Paint, names: NamePrinter): string {
  if (typeof lines !== 'string')
    return lines.map((line) => `${escapeLine(line, paint, names)}\n`).join('')
  return lines.endsWith('\n')
    ? `${escapeLine(lines.slice(0, -1), paint, names)}\n`
    : escapeLine(lines, paint, names)
}

const escapeLine = (line: Line, paint: Paint, names: NamePrinter): string =>
  (typeof line === 'string' ? [line] : line)
    .map((span) =>
      typeof span === 'string'
        ? escapeControlCharacters(names.shown(span))
        : paint(span.colour, escapeControlCharacters(span.text)),
    )
    .join('')

/**
 * A sequence that may continue in the next chunk: either a `\r`, or an escape character that may be followed by the
 * start of a colour code.
 */
const unfinishedSequence = /\p{Cc}(?:\[[0-9;:]{0,32})?$/u

/**
 * Filters a stream that arrives in chunks. If a chunk ends within a control sequence, the incomplete sequence is
 * buffered until the next chunk arrives, and is dropped if the stream ends first.
 */
function filterBytes(
  write: (bytes: Uint8Array) => Promise<void>,
  filter: (text: string) => string,
): (bytes: Uint8Array) => Promise<void> {
  const decoder = new TextDecoder()
  let rest = ''
  return (bytes) => {
    const text = rest + decoder.decode(bytes, { stream: true })
    const tail = unfinishedSequence.exec(text)?.[0] ?? ''
    rest = tail.startsWith('\u001b') || tail === '\r' ? tail : ''
    return write(utf8(filter(text.slice(0, text.length - rest.length))))
  }
}
