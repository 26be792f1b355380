/** The programs that simulated containers can run. Busybox can run the same commands, except `append`. */

export type ProgramStep =
  | { readonly kind: 'sleep'; readonly ms: number }
  | { readonly kind: 'echo'; readonly text: string }
  | { readonly kind: 'write'; readonly path: string; readonly text: string }
  /** `append SECONDS` adds a numbered line to each volume at this interval, until it is stopped. */
  | { readonly kind: 'append'; readonly everyMs: number }
  | { readonly kind: 'exit'; readonly code: number }

/** Whether these are the arguments of the managed proxy. */
export const isProxy = ([first = '']: readonly string[]): boolean =>
  first.startsWith('--entrypoints.')

/**
 * Returns undefined for an unknown program. Without a command, the container runs until it is
 * stopped, and so does the managed proxy.
 */
export function readProgram(words: readonly string[]): readonly ProgramStep[] | undefined {
  if (words.length === 0 || isProxy(words)) return [{ kind: 'sleep', ms: Infinity }]
  if (words[0] === 'sh' && words[1] === '-c') {
    const steps = (words[2] ?? '').split(';').map((line) => readStep(line.trim().split(/\s+/)))
    return steps.every((step) => step !== undefined) ? steps : undefined
  }
  const step = readStep(words)
  return step === undefined ? undefined : [step]
}

function readStep([program, ...rest]: readonly string[]): ProgramStep | undefined {
  switch (program) {
    case 'sleep':
      return { kind: 'sleep', ms: Number(rest[0]) * 1000 }
    case 'append':
      return { kind: 'append', everyMs: Number(rest[0]) * 1000 }
    case 'echo':
      return rest.at(-2) === '>'
        ? { kind: 'write', path: rest.at(-1) ?? '', text: `${rest.slice(0, -2).join(' ')}\n` }
        : { kind: 'echo', text: rest.join(' ') }
    case 'exit':
      return { kind: 'exit', code: Number(rest[0]) }
    case 'true':
      return { kind: 'exit', code: 0 }
    case 'false':
      return { kind: 'exit', code: 1 }
    default:
      return undefined
  }
}
