/**
 * Pages of fleet's lists. A page token contains the page's size and its number: two little-endian 16-bit words in
 * base64url. Each request takes its page from the current list (fleet `api/pagination.go`).
 */
import { fromBase64, toBase64 } from '../../../base/encoding/bytes.ts'
import * as Type from 'typebox'
import { FleetError } from './replies.ts'

/** A parameter that occurs more than once becomes an array of its values. */
const parameter = (description: string) =>
  Type.Optional(Type.Union([Type.String(), Type.Array(Type.String())], { description }))
export const pageQuery = Type.Object({
  nextPageToken: parameter('The token that the previous page contained.'),
  machineID: parameter('For states: only those on this machine.'),
  unitName: parameter('For states: only those of this unit.'),
})
type Query = Type.Static<typeof pageQuery>

/** fleet's default `token_limit`. */
export const pageSize = 100
const numberMax = 0xffff
const tokenBytes = 4

/**
 * Returns the page that the request's `nextPageToken` asks for. The page has its entities under the key `name`, and
 * the token of the next page. An empty page has no key `name`, as in fleet. If the last entities exactly fill a page,
 * an empty page follows. Throws a `FleetError` with status 400.
 */
export function pageOf<T>(
  name: string,
  all: readonly T[],
  entityOf: (item: T) => unknown,
  { nextPageToken: token }: Query,
): Readonly<Record<string, unknown>> {
  if (typeof token === 'object') throw new FleetError(400, 'too many values for page token')
  const number = token === undefined ? 1 : pageNumberOf(token)
  const start = (number - 1) * pageSize
  const stop = number * pageSize
  const items = all.slice(start, stop)
  const hasNext = start < all.length && stop <= all.length && number < numberMax
  return {
    ...(hasNext ? { nextPageToken: encodeToken(number + 1) } : {}),
    ...(items.length === 0 ? {} : { [name]: items.map(entityOf) }),
  }
}

function pageNumberOf(token: string): number {
  const at = invalidByteOffset(token)
  if (at !== undefined) throw new FleetError(400, `illegal base64 data at input byte ${at}`)
  const bytes = fromBase64(token.replaceAll('-', '+').replaceAll('_', '/'))
  if (bytes === undefined || bytes.length < tokenBytes) {
    throw new FleetError(400, token === '' ? 'EOF' : 'unexpected EOF')
  }
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  const limit = view.getUint16(0, true)
  const page = view.getUint16(2, true)
  if (limit !== pageSize) throw new FleetError(400, `token limit must be ${pageSize}`)
  if (page === 0) throw new FleetError(400, 'token page must be greater than zero')
  return page
}

/**
 * The offset at which Go's padded base64url decoder (`encoding/base64`) would fail; undefined for a valid token.
 */
function invalidByteOffset(token: string): number | undefined {
  const at = /[^A-Za-z0-9\-_]/.exec(token)?.index ?? token.length
  const positionInGroup = at % 4
  // The token ends within a group of four characters: the padding is missing.
  if (at === token.length) return positionInGroup === 0 ? undefined : at - positionInGroup
  // A wrong character, or padding after fewer than two characters of a group.
  if (token[at] !== '=' || positionInGroup < 2) return at
  // A group of two characters needs two `=` as padding.
  if (positionInGroup === 2 && token.length > at + 1 && token[at + 1] !== '=') return at
  // The second `=` is missing, or text follows the padding.
  const groupEnd = at + 4 - positionInGroup
  return token.length === groupEnd ? undefined : Math.min(token.length, groupEnd)
}

function encodeToken(page: number): string {
  const bytes = new Uint8Array(tokenBytes)
  const view = new DataView(bytes.buffer)
  view.setUint16(0, pageSize, true)
  view.setUint16(2, page, true)
  return toBase64(bytes).replaceAll('+', '-').replaceAll('/', '_')
}
