/** Splits a stream of UTF-8 into lines. */

/**
 * For each chunk, yields the lines that are now complete, without their newlines. The last line needs no newline.
 * Throws the result of `tooLong` when an unfinished line has more than `lengthMax` UTF-16 code units.
 */
export async function* lineBatches(
  chunks: AsyncIterable<Uint8Array>,
  lengthMax: number,
  tooLong: () => Error,
): AsyncGenerator<readonly string[]> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of chunks) {
    const [first = '', ...others] = decoder.decode(chunk, { stream: true }).split('\n')
    const lines = [rest + first, ...others]
    rest = lines.pop() ?? ''
    yield lines
    if (rest.length > lengthMax) throw tooLong()
  }
  rest += decoder.decode()
  if (rest !== '') yield [rest]
}
