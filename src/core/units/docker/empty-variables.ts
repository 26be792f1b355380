/**
 * Marks the positions of empty variables in a `docker run` line. With an empty variable, `-p ${IP}:80:80`
 * becomes `-p :80:80`, which publishes the port on all addresses. The marks let the parser refuse a flag that would
 * give more access than its author intended.
 */
import type { UnexpandedText } from '../types.ts'
import { expandWords } from '../syntax/words.ts'
import type { Resolver } from '../syntax/words.ts'

/**
 * A Unicode private-use character, like `unknownValue`. An empty variable is replaced by its name between two marks.
 */
const mark = '\uE001'
/**
 * Marks a word that consists of one empty, unbraced variable: systemd would drop such a word from the `docker` command.
 */
const omittedWord = '\uE002'

/** Like `expandWords`, but marks each empty variable. */
export function expandRunWords(words: readonly UnexpandedText[], resolver: Resolver): string[] {
  const marking: Resolver = {
    ...resolver,
    variable: (name) =>
      resolver.variable(name) === '' ? `${mark}${name}${mark}` : resolver.variable(name),
  }
  const marked = words.map((word): UnexpandedText => {
    const [firstPart, secondPart] = word
    const isAlone = firstPart?.kind === 'variable' && !firstPart.braced && secondPart === undefined
    if (!isAlone || resolver.variable(firstPart.name) !== '') return word
    return [{ kind: 'text', text: `${omittedWord}${firstPart.name}` }]
  })
  return expandWords(marked, marking)
}

export const isOmittedWord = (word: string): boolean => word.startsWith(omittedWord)

/** The word as the `docker` command would get it. */
export const withoutMarks = (word: string): string =>
  word.includes(mark) ? word.replaceAll(new RegExp(`${mark}\\w*${mark}`, 'g'), '') : word

/**
 * Returns the name of an empty variable that makes up a whole field of `value` (the text between two separators). An
 * empty field means that an address, a port or a directory is missing. An empty variable at the end of a name
 * (`web${SUFFIX}`) is not reported.
 */
export function findEmptyFieldVariable(value: string): string | undefined {
  if (value.startsWith(omittedWord)) return value.slice(omittedWord.length)
  const variable = `${mark}(\\w*)${mark}`
  // Several empty variables in a row also leave the field empty.
  const found = new RegExp(`(?:^|[:/,=])${variable}(?:${mark}\\w*${mark})*(?=$|[:/,])`).exec(value)
  return found?.[1]
}
