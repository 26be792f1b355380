/**
 * Parses `sh -c` scripts that are lists of plain commands. Jangada then needs no shell to run a unit that wraps
 * `docker` in `sh -c`. The result is the same as with systemd and a shell: systemd expands `%` specifiers and
 * `${NAME}`, and the shell then parses the expanded text. Source: POSIX.1-2017, Shell Command Language, 2.2 to 2.9.
 */
import type { ParsedUnitName, ValuePart, UnexpandedText } from '../types.ts'
import { formatUnexpanded, parseUnexpanded } from './words.ts'

export interface ShellCommand {
  readonly words: readonly UnexpandedText[]
  /** The operator between the previous command and this one. Undefined for the first command. */
  readonly joinedBy: ';' | '&&' | '||' | '|' | undefined
}

export type ScriptResult =
  | { readonly ok: true; readonly commands: readonly ShellCommand[] }
  /** Why the script needs a shell. */
  | { readonly ok: false; readonly reason: string }

/** The maximum number of commands in a script. Real wrapper scripts have far fewer. */
const commandsMax = 64

class NeedsShell extends Error {}

/** Reads `script`. Fails with a reason when a construct needs a shell. */
export function readScript(script: string, name: ParsedUnitName): ScriptResult {
  try {
    return { ok: true, commands: new ScriptReader(script, name).read() }
  } catch (error) {
    if (!(error instanceof NeedsShell)) throw error
    return { ok: false, reason: error.message }
  }
}

/** Redirections that do not change the effect of a command. */
const harmlessRedirection =
  /^(?:[012]?>&[012]|&>>? *\/dev\/null|[12]?>>? *\/dev\/null|<[ \t]*\/dev\/null)(?=$|[\s;|&)])/

const hostnameInBackticks = '`hostname`'
const keywords =
  /^(?:if|while|until|for|case|select|function|test|\[\[?|then|do|else|elif|fi|done)$/
const notSimpleCommandsReason = 'it is more than a list of simple commands'
const systemdVariable = /^\$\{([A-Za-z_]\w*)\}/
const commandSubstitutionReason = 'the script uses the output of another command, $(…) or `…`'

class ScriptReader {
  readonly #script: string
  readonly #name: ParsedUnitName
  readonly #commands: ShellCommand[] = []
  #words: UnexpandedText[] = []
  /** The parts of the current word. Undefined between words. */
  #parts: ValuePart[] | undefined
  #text = ''
  #joinedBy: ShellCommand['joinedBy']
  #at = 0

  constructor(script: string, name: ParsedUnitName) {
    this.#script = script
    this.#name = name
  }

  read(): readonly ShellCommand[] {
    while (this.#at < this.#script.length) this.#readNext()
    this.#endCommand(undefined)
    return this.#commands
  }

  get #rest(): string {
    return this.#script.slice(this.#at, this.#at + 256)
  }

  #readNext(): void {
    const character = this.#script[this.#at] as string
    const isBetweenWords = this.#parts === undefined
    const mayRedirect = (isBetweenWords ? /[012<>&]/ : /[<>&]/).test(character)
    const redirection = mayRedirect ? harmlessRedirection.exec(this.#rest) : null
    if (redirection !== null) this.#skip(redirection[0].length)
    else if (/[ \t\n;&|]/.test(character)) this.#readSeparator(character)
    else if (character === '`' && this.#rest.startsWith(hostnameInBackticks)) {
      this.#addPart({ kind: 'specifier', letter: 'H' })
      this.#at += hostnameInBackticks.length
    } else if (character === "'") this.#readSingleQuoted()
    else if (character === '"') this.#readDoubleQuoted()
    else if (character === '$') this.#readDollar(false)
    else if (character === '\\') {
      this.#add(this.#script[this.#at + 1] ?? '')
      this.#at += 2
    } else {
      this.#throwIfSpecial(character, isBetweenWords)
      this.#add(character)
      this.#at += 1
    }
  }

  /** Throws when an unquoted character has a special meaning for a shell. */
  #throwIfSpecial(character: string, startsWord: boolean): void {
    if (character === '`') throw new NeedsShell(commandSubstitutionReason)
    if (character === '>' || character === '<') {
      throw new NeedsShell('only a shell can redirect to or from a file')
    }
    if (/[()]/.test(character) || (startsWord && /^[{!][ \t]/.test(this.#rest))) {
      throw new NeedsShell(notSimpleCommandsReason)
    }
    if (startsWord && character === '#')
      throw new NeedsShell('a comment hides the rest of the line')
    const isTest = startsWord && /^\[\[?\s/.test(this.#rest)
    const isPattern =
      (/[*?[]/.test(character) && !isTest) ||
      (character === '{' && /^\{[^{}\s]*,[^{}\s]*\}/.test(this.#rest))
    if (isPattern || (startsWord && character === '~')) {
      throw new NeedsShell(`only a shell can expand ${character}`)
    }
  }

  #readSeparator(character: string): void {
    const joiner = /^(?:&&|\|\|?|;|\n)/.exec(this.#rest)?.[0]
    if (joiner === undefined && character === '&') {
      throw new NeedsShell('a command runs in the background (&)')
    }
    if (joiner === undefined) this.#endWord()
    else this.#endCommand(joiner === '\n' ? ';' : (joiner as ShellCommand['joinedBy']))
    this.#at += joiner?.length ?? 1
  }

  #readSingleQuoted(): void {
    const end = this.#script.indexOf("'", this.#at + 1)
    if (end < 0) throw new NeedsShell("a quote (') is not closed")
    this.#add('')
    for (this.#at += 1; this.#at < end;) {
      // systemd expands ${NAME} before the shell parses quotes.
      const variable = systemdVariable.exec(this.#script.slice(this.#at, end))
      if (variable !== null) this.#addVariable(variable[1] as string, true, variable[0])
      else {
        const isDouble = this.#script.startsWith('$$', this.#at)
        this.#add(this.#script[this.#at] as string)
        this.#at += isDouble ? 2 : 1
      }
    }
    this.#at = end + 1
  }

  #readDoubleQuoted(): void {
    this.#add('')
    this.#at += 1
    for (;;) {
      const character = this.#script[this.#at]
      if (character === undefined) throw new NeedsShell('a quote (") is not closed')
      if (character === '"') break
      if (character === '`') throw new NeedsShell(commandSubstitutionReason)
      if (character === '$') this.#readDollar(true)
      else {
        const next = this.#script[this.#at + 1] ?? ''
        const isEscape = character === '\\' && /["\\$`]/.test(next)
        this.#add(isEscape ? next : character)
        this.#at += isEscape ? 2 : 1
      }
    }
    this.#at += 1
  }

  /** systemd expands `${NAME}`, and turns `$$NAME` into `$NAME`. The shell then expands `$NAME`. */
  #readDollar(isQuoted: boolean): void {
    const systemdMatch = systemdVariable.exec(this.#rest)
    if (systemdMatch !== null) {
      this.#addVariable(systemdMatch[1] as string, isQuoted, systemdMatch[0])
      return
    }
    const dollars = this.#rest.startsWith('$$') ? 2 : 1
    const afterDollars = this.#rest.slice(dollars)
    const shellMatch = /^(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)\})/.exec(afterDollars)
    if (shellMatch !== null) {
      const name = shellMatch[1] ?? shellMatch[2] ?? ''
      // The shell itself sets HOSTNAME.
      if (name === 'HOSTNAME') this.#addPart({ kind: 'specifier', letter: 'H' })
      else this.#addPart({ kind: 'variable', name, braced: isQuoted })
      this.#at += dollars + shellMatch[0].length
    } else if (/^\((?:\/bin\/|\/usr\/bin\/)?hostname\)/.test(afterDollars)) {
      this.#addPart({ kind: 'specifier', letter: 'H' })
      this.#at += dollars + afterDollars.indexOf(')') + 1
    } else if (afterDollars.startsWith('(')) throw new NeedsShell(commandSubstitutionReason)
    else if (/^[\w@*#?$!{-]/.test(afterDollars)) {
      throw new NeedsShell(`only a shell supports $${afterDollars.slice(0, 1)}`)
    } else {
      this.#add('$')
      this.#at += dollars
    }
  }

  #add(text: string): void {
    this.#parts ??= []
    this.#text += text
  }

  /** A quoted shell variable stays one word, like `${NAME}` in systemd, so a quoted variable counts as `braced`. */
  #addVariable(name: string, isQuoted: boolean, written: string): void {
    this.#addPart({ kind: 'variable', name, braced: isQuoted })
    this.#at += written.length
  }

  #addPart(part: ValuePart): void {
    this.#endText()
    this.#parts?.push(part)
  }

  #endText(): void {
    this.#parts ??= []
    if (this.#text === '') return
    const result = parseUnexpanded(this.#text, this.#name, { variables: false })
    if (!result.ok) throw new NeedsShell(result.reason)
    this.#parts.push(...result.parts)
    this.#text = ''
  }

  #endWord(): void {
    if (this.#parts === undefined) return
    this.#endText()
    this.#words.push(this.#parts)
    this.#parts = undefined
  }

  #endCommand(next: ShellCommand['joinedBy']): void {
    this.#endWord()
    const [first] = this.#words
    if (first !== undefined && keywords.test(formatUnexpanded(first)))
      throw new NeedsShell(notSimpleCommandsReason)
    if (this.#words.length > 0) {
      this.#commands.push({ words: this.#words, joinedBy: this.#joinedBy })
      this.#joinedBy = next
    }
    if (this.#commands.length > commandsMax) throw new NeedsShell(notSimpleCommandsReason)
    this.#words = []
  }

  #skip(length: number): void {
    this.#endWord()
    this.#at += length
  }
}
