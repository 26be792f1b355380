/** Splits the command line before the cursor into words. bash, zsh and fish agree on the quoting that matters here. */

/** A word consists of these parts. The last quoted string may lack its closing quote. */
const part = String.raw`'[^']*'?|"(?:\\.|[^"\\])*"?|\\.?|[^\s'"\\]+`
const partPattern = new RegExp(part, 'gs')
const wordPattern = new RegExp(`(?:${part})+`, 'gs')

export interface TypedWords {
  /** The complete words after the name of the program, without quotes. `~/` and `$NAME` are expanded. */
  readonly previous: readonly string[]
  /** The word that ends at the cursor, without quotes. Empty after a space. */
  readonly current: string
}

/** Executes nothing: a command substitution such as `$(…)` is treated as plain text. */
export function splitWords(
  line: string,
  readVariable: (name: string) => string | undefined,
): TypedWords {
  const words = [...line.matchAll(wordPattern)]
  const last = words.at(-1)
  const current =
    last !== undefined && last.index + last[0].length === line.length ? words.pop() : []
  const expand = (text: string): string =>
    text.replace(/(?<!\\)\$(?:(\w+)|\{(\w+)\})/g, (found, plain?: string, braced?: string) => {
      return readVariable(plain ?? braced ?? '') ?? found
    })
  const program = words.findIndex(([word]) => !/^\w+=/.test(word))
  return {
    previous: words
      .slice(program + 1)
      .map(([word]) => unquote(word.replace(/^~(?=\/)/, '${HOME}'), expand)),
    current: unquote(current?.[0] ?? '', (text) => text),
  }
}

const unquote = (word: string, expand: (text: string) => string): string =>
  word.replace(partPattern, (text) => {
    if (text.startsWith('\\')) return text.slice(1)
    if (text.startsWith("'")) return text.replaceAll("'", '')
    if (!text.startsWith('"')) return expand(text)
    return expand(text).replace(/\\([$"\\])|"/g, '$1')
  })
