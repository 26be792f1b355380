/** Options and helpers that the `kv` commands share. */
import type { InferredOptionTypes } from 'yargs'
import { fromBase64, utf8 } from '../../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { KvItem, KvRead } from '../../../node/api/kv/response-schemas.ts'
import { usageError, wordsAfterDashes } from '../command.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { text, wholeNumber } from '../options.ts'
import type { QueryOf } from '../node-client.ts'

/** Options of every command that reads keys. */
export const readOptions = {
  local: {
    type: 'boolean',
    describe: "Read the node's own copy, which may be stale, without a quorum",
  },
  revision: wholeNumber('Read the state at this revision'),
} as const

export type ReadArguments = InferredOptionTypes<typeof readOptions>

/** Options of every command that writes a value. */
export const valueOptions = {
  base64: { type: 'boolean', describe: 'The value is base64' },
  lease: text('Delete the key when this lease expires or is revoked'),
} as const

export const valuePositional = {
  type: 'string',
  describe: 'The new value. Write -- before a value such as "-x" or "help"',
} as const

/** The value of `kv set` and `kv cas`, which may come after `--`. Throws JGD_USAGE for several values. */
export function valueOf(args: {
  readonly value: string | undefined
  readonly [name: string]: unknown
}): string | undefined {
  const words = args.value === undefined ? [] : [args.value]
  const [value, extra] = [...words, ...wordsAfterDashes(args)]
  if (extra !== undefined) throw usageError(`unknown argument: ${extra}`, 'quote the value')
  return value
}

export const readQuery = ({ local, revision }: ReadArguments): QueryOf<'readKeys'> => ({
  consistency: local ? 'local' : undefined,
  revision,
})

/** Adds a hint to a JGD_NO_QUORUM error: `--local` reads the copy of one node without a quorum. */
export function withStaleReadHint(error: unknown, { local }: ReadArguments): unknown {
  if (!isJangadaError(error, 'JGD_NO_QUORUM') || local) return error
  const hint = `${error.hint ?? 'see "jangada status"'}; --local reads the copy of this node, which may be stale`
  return new JangadaError(error.code, error.message, { hint })
}

export function bytesOf({ value = '', encoding }: KvItem): Uint8Array {
  return (encoding === 'base64' ? fromBase64(value) : undefined) ?? utf8(value)
}

/**
 * The value as text for a table or a line. Binary values are shown as base64, and text with control
 * characters as a JSON string.
 */
export function valueText({ value = '', encoding }: KvItem): string {
  if (encoding === 'base64') return `base64:${value}`
  return /\p{Cc}/u.test(value) ? JSON.stringify(value) : value
}

/** After a local read, prints how old the node's data may be. */
export function warnLocalRead(
  { stderr }: CommandEnvironment,
  { consistency, staleForMs }: KvRead,
): void {
  if (consistency === 'linearizable') return
  stderr(`jangada: local read; the node's last contact with its leader was ${staleForMs} ms ago\n`)
}
