/** Asks the user questions on the terminal. */
import { fromUtf8, utf8 } from '../../../base/bytes.ts'
import { usageError } from '../command.ts'
import type { CommandEnvironment } from '../output-filter.ts'

const answerBytesMax = 8192

type PromptEnvironment = Pick<CommandEnvironment, 'terminal' | 'stderr' | 'signal' | 'unfiltered'>

/**
 * Asks a question and resolves with the typed answer, or undefined when the user pressed Ctrl-C or Ctrl-D.
 * The terminal shows the typed text only with `echo`.
 */
export async function prompt(
  { terminal, stderr, signal, unfiltered }: PromptEnvironment,
  question: string,
  { echo }: { readonly echo: boolean },
): Promise<string | undefined> {
  stderr(question)
  const restore = terminal.makeRaw()
  const typed: number[] = []
  const echoDecoder = new TextDecoder()
  try {
    for await (const bytes of terminal.read(signal)) {
      for (const byte of bytes) {
        if (byte === 3 || byte === 4) return undefined
        if (byte === 13 || byte === 10) return fromUtf8(Uint8Array.from(typed))
        if (byte === 127 || byte === 8) erase(typed, echo ? unfiltered.stderr : () => undefined)
        else if (byte >= 32 && typed.length < answerBytesMax) {
          typed.push(byte)
          if (echo) unfiltered.stderr(echoDecoder.decode(Uint8Array.of(byte), { stream: true }))
        }
      }
    }
    return undefined
  } finally {
    restore()
    stderr('\n')
  }
}

/** Erases the last character, which may have several bytes. */
function erase(typed: number[], stderr: (text: string) => void): void {
  while (typed.length > 0 && ((typed.at(-1) ?? 0) & 0xc0) === 0x80) typed.pop()
  if (typed.pop() !== undefined) stderr('\b \b')
}

/** Reads standard input, without the trailing newline that the shell's `echo` adds. */
export async function readPiped({
  terminal,
  signal,
}: Pick<PromptEnvironment, 'terminal' | 'signal'>): Promise<string> {
  let text = ''
  const decoder = new TextDecoder()
  for await (const bytes of terminal.read(signal)) {
    text += decoder.decode(bytes, { stream: true })
    if (utf8(text).length > answerBytesMax) break
  }
  return text.replace(/\r?\n$/, '')
}

/** A secret is never an argument, because every user of the machine could see it. */
export async function readSecret(
  environment: PromptEnvironment,
  what: string,
): Promise<string | undefined> {
  const secret = environment.terminal.isInputTty
    ? await prompt(environment, `The ${what} (not shown): `, { echo: false })
    : await readPiped(environment)
  if (secret === '')
    throw usageError(`the ${what} is empty`, 'type it, or pass it on standard input')
  return secret
}
