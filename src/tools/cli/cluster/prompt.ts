/** Asks the user questions on the terminal. */
import { fromUtf8 } from '../../../base/encoding/bytes.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import type { CommandEnvironment } from '../output-filter.ts'

const answerBytesMax = 8192

type PromptEnvironment = Pick<CommandEnvironment, 'terminal' | 'stderr' | 'signal' | 'unfiltered'>

/**
 * Asks a question and resolves with the typed answer, or undefined when the user pressed Ctrl-C or Ctrl-D.
 * The terminal shows the typed text only with `echo`.
 */
type Ask = (question: string, options: { readonly echo: boolean }) => Promise<string | undefined>

/** Asks one question; see `Ask`. */
export const prompt = (environment: PromptEnvironment, ...question: Parameters<Ask>) =>
  dialogue(environment, (ask) => ask(...question))

/** Asks whether to go on, but only a person at a terminal. Throws JGD_USAGE unless the answer is yes. */
export async function confirm({
  environment,
  json,
  yes,
}: GlobalArguments & { readonly yes?: boolean | undefined }): Promise<void> {
  if (yes || json || !environment.terminal.isInputTty || !environment.isErrorTty) return
  const answer = await prompt(environment, 'Continue? [y/N] ', { echo: true })
  if (!/^y(es)?$/i.test(answer?.trim() ?? '')) throw usageError('cancelled; nothing was changed')
}

/**
 * Runs `talk`, which asks questions one after the other. The user may paste all answers at once: input that follows one
 * answer is kept for the next question, and echo stays off between the questions.
 */
export async function dialogue<T>(
  environment: PromptEnvironment,
  talk: (ask: Ask) => Promise<T>,
): Promise<T> {
  const { terminal, stderr, signal, unfiltered } = environment
  const restore = terminal.makeRaw()
  const keys = keysOf(terminal.read(signal))
  try {
    return await talk(async (question, { echo }) => {
      stderr(question)
      const answer = await readAnswer(keys, echo ? unfiltered.stderr : () => undefined)
      stderr('\n')
      return answer
    })
  } finally {
    await keys.return(undefined)
    restore()
  }
}

/** Yields each byte, except an LF that follows a CR, as at the end of a pasted line. */
async function* keysOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<number, undefined> {
  let previous = 0
  for await (const bytes of chunks) {
    for (const byte of bytes) {
      if (previous !== 13 || byte !== 10) yield byte
      previous = byte
    }
  }
}

async function readAnswer(
  keys: AsyncIterator<number, undefined>,
  show: (text: string) => void,
): Promise<string | undefined> {
  const typed: number[] = []
  const decoder = new TextDecoder()
  for (;;) {
    const { value: byte } = await keys.next()
    if (byte === undefined || byte === 3 || byte === 4) return undefined
    if (byte === 13 || byte === 10) return fromUtf8(Uint8Array.from(typed))
    if (byte === 127 || byte === 8) erase(typed, show)
    else if (byte >= 32 && typed.length < answerBytesMax) {
      typed.push(byte)
      show(decoder.decode(Uint8Array.of(byte), { stream: true }))
    }
  }
}

/** Erases the last character, which may have several bytes. */
function erase(typed: number[], stderr: (text: string) => void): void {
  while (typed.length > 0 && ((typed.at(-1) ?? 0) & 0xc0) === 0x80) typed.pop()
  if (typed.pop() !== undefined) stderr('\b \b')
}

/** Reads standard input, without the trailing newline that the shell's `echo` adds. Stops reading after `bytesMax`. */
export async function readPiped(
  { terminal, signal }: Pick<PromptEnvironment, 'terminal' | 'signal'>,
  bytesMax = answerBytesMax,
): Promise<string> {
  let text = ''
  let byteCount = 0
  const decoder = new TextDecoder()
  for await (const bytes of terminal.read(signal)) {
    text += decoder.decode(bytes, { stream: true })
    byteCount += bytes.length
    if (byteCount > bytesMax) break
  }
  return text.replace(/\r?\n$/, '')
}

/**
 * Reads a secret from a prompt or from standard input. A secret is never a command-line argument, because every user of
 * the machine can see arguments.
 */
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
