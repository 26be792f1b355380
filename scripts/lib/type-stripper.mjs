/**
 * Removes Node's TypeScript support from its executable (docs/decisions/build.md). The binary contains only JavaScript.
 *
 * Node strips types with amaro, whose source holds a WebAssembly module as base64 text. This takes 1.2 MB after
 * compression. Node reads the text only when it loads the first TypeScript file.
 */
import { readFileSync, writeFileSync } from 'node:fs'

/** The first bytes of each WebAssembly module, in base64. */
const signature = '"AGFzbQ'
/** The other modules, such as the HTTP parser of `fetch`, have less than a tenth of this. */
const charactersMin = 1_000_000

/** Replaces the module in `file` with zeros, in base64. Nothing else in the file moves. */
export function removeTypeStripper(file) {
  const executable = readFileSync(file)
  const large = []
  let quote = executable.indexOf(signature)
  while (quote >= 0) {
    const end = executable.indexOf('"', quote + 1)
    if (end - quote >= charactersMin) large.push({ start: quote + 1, end })
    quote = executable.indexOf(signature, quote + 1)
  }
  if (large.length !== 1) {
    throw new Error(
      `build: this Node has ${large.length} large WebAssembly modules instead of one. Adapt scripts/lib/type-stripper.mjs`,
    )
  }
  executable.fill('A', large[0].start, large[0].end)
  writeFileSync(file, executable)
}
