/**
 * Characters that change how a terminal shows the text around them: control characters (C0 and C1), the line
 * and paragraph separators of Unicode, and the marks that change the direction of text (CVE-2021-42574).
 * Names with these characters are refused, and the commands print such characters only as escapes.
 */
const controls = String.raw`\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069`
const controlCharacter = new RegExp(`[${controls}]`, 'gu')

/** For the `pattern` of a JSON schema: a text without any of these characters. */
export const plainTextPattern = `^[^${controls}]*$`

export const hasControlCharacters = (text: string): boolean => text.search(controlCharacter) >= 0

/**
 * Writes each of these characters as `\u` and four hex digits, such as `\u001b`. JSON has the same notation,
 * so a JSON text keeps its meaning.
 */
export const escapeControlCharacters = (text: string): string =>
  text.replace(controlCharacter, escapeCharacter)

const escapeCharacter = (character: string): string =>
  String.raw`\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`

const escapedOrLayout = new RegExp(String.raw`\p{Cc}\[[0-9;:]{0,32}m|\r\n|[${controls}]`, 'gu')

/** Like `escapeControlCharacters`, but keeps line ends, tabs, and the sequences that set colours. */
export const escapeTerminalControls = (text: string): string =>
  text.replace(escapedOrLayout, (found) => {
    const isKept = found === '\n' || found === '\t' || found === '\r\n'
    const isColour = found.length > 1 && found.startsWith('\u001b')
    return isKept || isColour ? found : escapeControlCharacters(found)
  })
