/**
 * Consensus messages as bytes: the kind (one byte), then the fields as varints, in a fixed order. Entries have
 * the log's own encoding. Decoding checks every field, because data from a peer is not trusted.
 */
import { assertNever } from '../../base/assert.ts'
import { type ByteReader, MalformedBytesError, readWhole } from '../../base/encoding/byte-reader.ts'
import { ByteWriter } from '../../base/encoding/byte-writer.ts'
import {
  index,
  type Index,
  memberId,
  type MemberId,
  term as toTerm,
  type Term,
} from '../../base/ids.ts'
import type { Entry, Message, ReadId, Session } from '../../core/raft/types.ts'
import { decodeEntries, encodeEntries } from '../wal/entry-codec.ts'

/** Snapshots are sent in chunks, with separate RPC calls. Every other message is one frame. */
export type FramedMessage = Exclude<Message, { kind: 'snapshot' }>

/** The first byte of a message is the index of its kind in this list. Add new kinds at the end. */
const kinds = [
  'append',
  'appendAccepted',
  'appendRejected',
  'heartbeat',
  'heartbeatResponse',
  'voteRequest',
  'preVoteRequest',
  'voteResponse',
  'preVoteResponse',
  'newerTerm',
  'timeoutNow',
  'readRequest',
  'readResponse',
] as const satisfies readonly FramedMessage['kind'][]

/** An upper bound on the size of a message without entries. */
const shortMessageBytes = 64

export function encodeRaftMessage(message: FramedMessage): Uint8Array {
  const writer = new ByteWriter(shortMessageBytes)
  writer.uint8(kinds.indexOf(message.kind))
  writer.varint(message.from)
  writer.varint(message.to)
  writer.varint(message.term)
  writeBody(writer, message)
  return writer.view()
}

function writeBody(writer: ByteWriter, message: FramedMessage): void {
  switch (message.kind) {
    case 'append':
      writeNumbers(writer, message.session, message.prevIndex, message.prevTerm, message.commit)
      writer.raw(encodeEntries(message.entries))
      return
    case 'appendAccepted':
      writeNumbers(writer, message.session, message.match)
      return
    case 'appendRejected':
      writeNumbers(writer, message.session, message.rejected, message.hintIndex, message.hintTerm)
      return
    case 'heartbeat':
      writeNumbers(writer, message.session, message.commit, message.readRound)
      return
    case 'heartbeatResponse':
      writeNumbers(writer, message.session, message.readRound)
      return
    case 'voteRequest':
    case 'preVoteRequest':
      writeNumbers(writer, message.lastIndex, message.lastTerm, message.commit, message.commitTerm)
      if (message.kind === 'voteRequest') writer.uint8(message.transfer ? 1 : 0)
      return
    case 'voteResponse':
    case 'preVoteResponse':
      writer.uint8(message.granted ? 1 : 0)
      writeNumbers(writer, message.commit, message.commitTerm)
      return
    case 'newerTerm':
    case 'timeoutNow':
      return
    case 'readRequest':
      writeNumbers(writer, message.readId, message.nonce)
      return
    case 'readResponse':
      writeNumbers(writer, message.readId, message.nonce, message.index)
      return
    default:
      assertNever(message)
  }
}

function writeNumbers(writer: ByteWriter, ...values: readonly number[]): void {
  for (const value of values) writer.varint(value)
}

/** Undefined when the bytes are not a message. */
export function decodeRaftMessage(payload: Uint8Array): FramedMessage | undefined {
  const result = readWhole(payload, readMessage)
  return result.kind === 'read' ? result.value : undefined
}

function readMessage(reader: ByteReader): FramedMessage {
  const kind = kinds[reader.uint8()]
  if (kind === undefined) throw new MalformedBytesError('a message has an unknown kind')
  const from = memberId(reader.varint())
  const to = memberId(reader.varint())
  return bodies[kind]({ from, to, term: readTerm(reader) }, reader)
}

const readIndex = (reader: ByteReader): Index => index(reader.varint())
const readTerm = (reader: ByteReader): Term => toTerm(reader.varint())
const readSession = (reader: ByteReader): Session => reader.varint() as Session
const readReadId = (reader: ByteReader): ReadId => reader.varint() as ReadId
const readFlag = (reader: ByteReader): boolean => reader.count(1) === 1

function readEntries(reader: ByteReader): readonly Entry[] {
  const entries = decodeEntries(reader.raw(reader.remaining))
  if (entries === undefined) throw new MalformedBytesError('the entries are malformed')
  return entries
}

interface Head {
  readonly from: MemberId
  readonly to: MemberId
  readonly term: Term
}
type ReadBody<K extends FramedMessage['kind']> = (
  head: Head,
  reader: ByteReader,
) => Extract<FramedMessage, { kind: K }>

/**
 * Reads the remaining fields of each kind, in the order in which they are written. The head is not copied with `...`,
 * because V8 would then build the object one property at a time.
 */
const bodies: { readonly [K in FramedMessage['kind']]: ReadBody<K> } = {
  append: ({ from, to, term }, reader) => ({
    kind: 'append',
    from,
    to,
    term,
    session: readSession(reader),
    prevIndex: readIndex(reader),
    prevTerm: readTerm(reader),
    commit: readIndex(reader),
    entries: readEntries(reader),
  }),
  appendAccepted: ({ from, to, term }, reader) => ({
    kind: 'appendAccepted',
    from,
    to,
    term,
    session: readSession(reader),
    match: readIndex(reader),
  }),
  appendRejected: ({ from, to, term }, reader) => ({
    kind: 'appendRejected',
    from,
    to,
    term,
    session: readSession(reader),
    rejected: readIndex(reader),
    hintIndex: readIndex(reader),
    hintTerm: readTerm(reader),
  }),
  heartbeat: ({ from, to, term }, reader) => ({
    kind: 'heartbeat',
    from,
    to,
    term,
    session: readSession(reader),
    commit: readIndex(reader),
    readRound: reader.varint(),
  }),
  heartbeatResponse: ({ from, to, term }, reader) => ({
    kind: 'heartbeatResponse',
    from,
    to,
    term,
    session: readSession(reader),
    readRound: reader.varint(),
  }),
  voteRequest: ({ from, to, term }, reader) => ({
    kind: 'voteRequest',
    from,
    to,
    term,
    lastIndex: readIndex(reader),
    lastTerm: readTerm(reader),
    commit: readIndex(reader),
    commitTerm: readTerm(reader),
    transfer: readFlag(reader),
  }),
  preVoteRequest: ({ from, to, term }, reader) => ({
    kind: 'preVoteRequest',
    from,
    to,
    term,
    lastIndex: readIndex(reader),
    lastTerm: readTerm(reader),
    commit: readIndex(reader),
    commitTerm: readTerm(reader),
  }),
  voteResponse: ({ from, to, term }, reader) => ({
    kind: 'voteResponse',
    from,
    to,
    term,
    granted: readFlag(reader),
    commit: readIndex(reader),
    commitTerm: readTerm(reader),
  }),
  preVoteResponse: ({ from, to, term }, reader) => ({
    kind: 'preVoteResponse',
    from,
    to,
    term,
    granted: readFlag(reader),
    commit: readIndex(reader),
    commitTerm: readTerm(reader),
  }),
  newerTerm: ({ from, to, term }) => ({ kind: 'newerTerm', from, to, term }),
  timeoutNow: ({ from, to, term }) => ({ kind: 'timeoutNow', from, to, term }),
  readRequest: ({ from, to, term }, reader) => ({
    kind: 'readRequest',
    from,
    to,
    term,
    readId: readReadId(reader),
    nonce: reader.varint(),
  }),
  readResponse: ({ from, to, term }, reader) => ({
    kind: 'readResponse',
    from,
    to,
    term,
    readId: readReadId(reader),
    nonce: reader.varint(),
    index: readIndex(reader),
  }),
}
