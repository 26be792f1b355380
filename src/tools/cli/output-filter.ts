/**
 * Commands can write to the terminal only through these functions. Names, messages and output come from machines and
 * containers, and an escape sequence in them could forge rows of a table or change the terminal. `runCli` gives every
 * command these functions in place of the process's own, so that no command can forget to escape.
 */
import { escapeControlCharacters, escapeTerminalControls } from '../../base/control-characters.ts'
import { utf8 } from '../../base/bytes.ts'
import type { CliEnvironment } from './environment.ts'

export interface CommandOutput {
  /**
   * Prints one line, whose text includes its newline, or a list of lines without newlines. Control characters
   * and line breaks within a line are escaped.
   */
  readonly printLines: (lines: string | readonly string[]) => void
  readonly stderr: (lines: string | readonly string[]) => void
  /**
   * Prints the output of units, files and values. They are printed byte for byte, except on a terminal: there
   * only newlines, tabs and colours are kept, and other control characters are escaped.
   */
  readonly stdoutBytes: (bytes: Uint8Array) => Promise<void>
  readonly stderrBytes: (bytes: Uint8Array) => Promise<void>
  /** Prints a text of several lines, such as JSON. On a terminal, it escapes the same characters. */
  readonly printText: (text: string) => void
  /** Nothing is escaped. Use this only for prompts, and for a program that the user has attached to the terminal. */
  readonly unfiltered: Pick<CliEnvironment, 'stderr' | 'stdoutBytes' | 'stderrBytes'>
}

export type CommandEnvironment = Omit<CliEnvironment, keyof CommandOutput | 'stdout'> &
  CommandOutput

export function filterOutput(environment: CliEnvironment): CommandEnvironment {
  const { stdout, stderr, stdoutBytes, stderrBytes, isOutputTty, isErrorTty } = environment
  return {
    ...environment,
    printLines: (lines) => stdout(escapeLines(lines)),
    stderr: (lines) => stderr(escapeLines(lines)),
    stdoutBytes: isOutputTty ? filterBytes(stdoutBytes) : stdoutBytes,
    stderrBytes: isErrorTty ? filterBytes(stderrBytes) : stderrBytes,
    printText: (text) => stdout(isOutputTty ? escapeTerminalControls(text) : text),
    unfiltered: { stderr, stdoutBytes, stderrBytes },
  }
}

function escapeLines(lines: string | readonly string[]): string {
  if (typeof lines !== 'string') {
    return lines.map((line) => `${escapeControlCharacters(line)}\n`).join('')
  }
  return lines.endsWith('\n')
    ? `${escapeControlCharacters(lines.slice(0, -1))}\n`
    : escapeControlCharacters(lines)
}

/**
 * A sequence that may continue in the next chunk: an escape character, perhaps with the first characters of a
 * colour code, or a `\r`.
 */
const unfinishedSequence = /\p{Cc}(?:\[[0-9;:]{0,32})?$/u

/**
 * Filters a stream that arrives in chunks. If a chunk ends within a control sequence, the beginning of the
 * sequence waits for the next chunk. If no chunk follows, it is dropped.
 */
function filterBytes(
  write: (bytes: Uint8Array) => Promise<void>,
): (bytes: Uint8Array) => Promise<void> {
  const decoder = new TextDecoder()
  let rest = ''
  return (bytes) => {
    const text = rest + decoder.decode(bytes, { stream: true })
    const tail = unfinishedSequence.exec(text)?.[0] ?? ''
    rest = tail.startsWith('\u001b') || tail === '\r' ? tail : ''
    return write(utf8(escapeTerminalControls(text.slice(0, text.length - rest.length))))
  }
}
