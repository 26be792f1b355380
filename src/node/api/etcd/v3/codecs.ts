/** The two encodings of the v3 API: Protocol Buffers for gRPC, and JSON for the gateway. */
import {
  create,
  type DescField,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  ScalarType,
  toBinary,
  toJson,
} from '@bufbuild/protobuf'
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire'
import { concat, fromUtf8 } from '../../../../base/encoding/bytes.ts'
import { GrpcError } from '../../../../base/protocols/grpc.ts'
import { cutText } from '../../../../base/text/text.ts'
import type { Clock } from '../../../../ports/clock.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { etcdError, invalidError } from './errors.ts'
import type { MessageType } from './schema.ts'

type Fields = Readonly<Record<string, unknown>>

export interface Codec<Output> {
  /** Throws for invalid input. */
  decode(message: DescMessage, input: Uint8Array): unknown
  encode(message: DescMessage, fields: Fields): Output
  /**
   * Inserts `items` at the start of the field `list` of `message`. Each item is an encoded message that contains only
   * one element of that list.
   */
  prepend(items: readonly Output[], list: DescField, message: Output): Output
}

/**
 * The maximum number of fields in a request. Every valid transaction has fewer. Without a limit, a request of 2 MiB
 * could have a million empty fields, and decoding them would block the event loop.
 */
const fieldsMax = 16_384
/** A list with more items than this is encoded in time slices. */
const itemsAtOnceMax = 4
const reasonLengthMax = 200
/**
 * The length limit for a number or an enum name in JSON. No valid value is this long. Parsing a million digits would
 * block the event loop.
 */
const scalarLengthMax = 64

export const binaryCodec: Codec<Uint8Array> = {
  decode: (message, input) => {
    if (input.length > fieldsMax) countFields(message, input, fieldsMax)
    return fromBinary(message, input, { readUnknownFields: false })
  },
  encode: (message, fields) => toBinary(message, create(message, fields)),
  // A Protocol Buffers decoder merges concatenated messages.
  prepend: (items, _list, message) => concat([...items, message]),
}

/** Includes the fields of nested messages. Throws if there are more than `max`. */
function countFields(message: DescMessage, input: Uint8Array, max: number): number {
  const reader = new BinaryReader(input)
  let count = 0
  while (reader.pos < reader.len) {
    const [number, wireType] = reader.tag()
    const field = message.fields.find((each) => each.number === number)
    if (wireType === WireType.StartGroup) throw new Error('groups are not supported')
    count += 1
    // Like the decoder, this reads a known field by its declared type, whatever the wire type is.
    if (field === undefined) reader.skip(wireType, number)
    else if (field.message !== undefined)
      count += countFields(field.message, reader.bytes(), max - count)
    else if (isLengthDelimited(field)) reader.bytes()
    else reader.skip(WireType.Varint)
    if (count > max) throw etcdError('tooManyOperations')
  }
  return count
}

/**
 * Whether the field is length-delimited. All other scalar fields in the requests of unary methods are single varints.
 */
const isLengthDelimited = ({ scalar }: DescField): boolean =>
  scalar === ScalarType.BYTES || scalar === ScalarType.STRING

export const jsonCodec: Codec<string> = {
  decode: (message, input) => fromJson(message, knownFields(message, parseJson(fromUtf8(input)))),
  encode: (message, fields) =>
    JSON.stringify(toJson(message, create(message, fields), { useProtoFieldName: true })),
  prepend: (items, { name }, message) => {
    const start = `"${name}":[`
    const list = items.map((item) => item.slice(start.length + 1, -2)).join(',')
    return message.replace(start, () => `${start}${list},`)
  },
}

function parseJson(text: string): JsonValue {
  if (text.trim() === '') return {}
  // Count the fields by their delimiters. Keys and values are base64, so they contain none of these characters.
  if (text.split(/[,[{]/, fieldsMax + 1).length > fieldsMax) throw etcdError('tooManyOperations')
  // Some clients send the 64 bits of a lease id as a bare number, which a double would round.
  return JSON.parse(text, (_name, value: unknown, context?: { readonly source?: string }) =>
    typeof value === 'number' && !Number.isSafeInteger(value) ? context?.source : value,
  ) as JsonValue
}

/**
 * Removes unknown fields, which etcd ignores. The library's `ignoreUnknownFields` would also ignore an unknown enum
 * name, and a compare would then silently test something else.
 */
function knownFields(message: DescMessage, json: JsonValue): JsonValue {
  if (typeof json !== 'object' || json === null) return json
  if (Array.isArray(json)) return json.map((item) => knownFields(message, item))
  return Object.fromEntries(
    message.fields.flatMap((field) => {
      const value = json[field.name] ?? json[field.jsonName]
      if (value === undefined) return []
      if (
        typeof value === 'string' &&
        value.length > scalarLengthMax &&
        !isLengthDelimited(field)
      ) {
        throw new Error(`the value of ${field.name} is too long`)
      }
      return [[field.name, field.message === undefined ? value : knownFields(field.message, value)]]
    }),
  )
}

/** Throws `GrpcError`. */
export function decode<T>(codec: Codec<unknown>, type: MessageType<T>, input: Uint8Array): T {
  try {
    return codec.decode(type.descriptor(), input) as T
  } catch (error) {
    if (error instanceof GrpcError) throw error
    const reason = error instanceof Error ? cutText(error.message, reasonLengthMax) : ''
    throw invalidError(`cannot decode the request: ${reason}`)
  }
}

/** A response with a long list is encoded item by item, so that it does not delay the heartbeats of Raft. */
export function encode<Output>(
  codec: Codec<Output>,
  type: MessageType,
  response: object,
  clock: Clock,
): Output | Promise<Output> {
  const message = type.descriptor()
  const fields = response as Fields
  const itemsOf = (field: DescField) => (fields[field.localName] ?? []) as readonly unknown[]
  const list = message.fields.find(
    (field) => field.fieldKind === 'list' && itemsOf(field).length > itemsAtOnceMax,
  )
  if (list === undefined) return codec.encode(message, fields)
  const encodeYielding = function* (): Generator<undefined, Output> {
    const items: Output[] = []
    for (const item of itemsOf(list).slice(0, -1)) {
      items.push(codec.encode(message, { [list.localName]: [item] }))
      yield
    }
    const withLastItem = { ...fields, [list.localName]: itemsOf(list).slice(-1) }
    return codec.prepend(items, list, codec.encode(message, withLastItem))
  }
  return new TimeSlices(clock).runToEnd(encodeYielding())
}
