/**
 * Replaces passwords by `…` in messages about units, because everyone who may list units can read these
 * messages.
 */

/**
 * Splits text into pieces: sequences of letters and digits. A message might quote just a part of a flag's value, but it
 * never cuts through a piece. A search for the pieces therefore also finds a partly quoted value.
 */
const piecesOf = (text: string): readonly string[] =>
  text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? []

/** Lines of a secret with fewer characters than this are not redacted, because they occur within ordinary words. */
const redactedLineMin = 4

/**
 * Replaces secrets by `…` in the output of a container, because messages quote that output. Each line of a secret is
 * matched separately, because programs print line by line.
 */
export function redactSecrets(text: string, secrets: readonly string[]): string {
  const lines = secrets.flatMap((secret) => secret.split(/[\r\n]+/)).map((line) => line.trim())
  return lines
    .filter((line) => line.length >= redactedLineMin)
    .toSorted((a, b) => b.length - a.length)
    .reduce((shown, line) => shown.replaceAll(line, '…'), text)
}

/**
 * With more pieces than this, the whole message is replaced instead of searched. Only a mistake, such as a wrong file
 * in `EnvironmentFile=`, produces that many.
 */
const piecesMax = 1000
/** A piece up to this length is redacted only as a whole word, because short pieces occur inside many words. */
const shortPieceMax = 2

/**
 * If a word of `text` contains a piece of any value, replaces that word by `…`. The values come from environment
 * files of the machine, and may be passwords.
 */
export function redactValues(text: string, values: readonly string[]): string {
  const pieces = [...new Set(values.flatMap(piecesOf))]
  if (pieces.length > piecesMax)
    return 'a value from an environment file of this machine is not valid'
  const isHidden = (word: string): boolean =>
    pieces.some((each) => (each.length > shortPieceMax ? word.includes(each) : word === each))
  const shown = text.replace(/\S+/g, (run) => {
    if (!piecesOf(run).some(isHidden)) return run
    return run.endsWith(':') ? '…:' : '…'
  })
  return shown === text ? text : `${shown} (… is from an environment file of this machine)`
}
