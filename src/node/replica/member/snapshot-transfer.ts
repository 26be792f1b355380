/**
 * Sends a snapshot from the leader to a member: begin, pieces in order, end. Each call is acknowledged. If
 * the connection breaks, the member keeps the bytes that it has received. Its response to the next `snapshot.begin`
 * says how many it has, so that the leader can resume from that point.
 */
import { crc32 } from 'node:zlib'
import * as Type from 'typebox'
import { index, memberId, type MemberId, noMember, term } from '../../../base/ids.ts'
import { brokenInvariantOf } from '../../../core/raft/config.ts'
import type { ConfState, Session, SnapshotMessage } from '../../../core/raft/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { CallStream } from '../../wire/call-stream.ts'
import { bytesSchema, defineCall, noResponse, type RequestOf } from '../../wire/calls.ts'
import { type CallContext, handle, type Handler } from '../../wire/handlers.ts'
import type { Member } from './member.ts'
import { JangadaError } from '../../../base/errors.ts'
import { nothingReceived, type Sender, type ReceivedPart } from './snapshots.ts'

const callTimeoutMs = 10_000
/**
 * The limit on consecutive disconnections without progress. Beyond it, the transfer fails and Raft decides what to
 * send next.
 */
const consecutiveDisconnectsMax = 5
const pauseAfterDisconnectMs = 200

const naturalNumber = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
/** Indexes and terms must be positive: no entry has index 0, and term 0 never has a leader. */
const positive = Type.Integer({ minimum: 1, maximum: Number.MAX_SAFE_INTEGER })
const ids = Type.Array(positive, { maxItems: 64 })
const receivedPart = Type.Object({ bytes: naturalNumber, crc: naturalNumber })
const messageFields = {
  from: positive,
  to: positive,
  term: positive,
  session: naturalNumber,
  snapshot: Type.Object({
    index: positive,
    term: positive,
    config: Type.Object({
      voters: ids,
      outgoing: ids,
      learners: ids,
      learnersNext: ids,
      autoLeave: Type.Boolean(),
    }),
  }),
}

/** `taken` is the part that the receiver already has. It is `all` if the receiver no longer needs the snapshot. */
const beginCall = defineCall({
  name: 'snapshot.begin',
  callers: 'trusted',
  request: Type.Object({ ...messageFields, resume: Type.Boolean() }),
  response: Type.Object({ taken: Type.Union([receivedPart, Type.Literal('all')]) }),
  timeoutMs: callTimeoutMs,
})

const pieceCall = defineCall({
  name: 'snapshot.piece',
  callers: 'trusted',
  request: Type.Object({
    index: naturalNumber,
    /** The piece's offset. */
    at: naturalNumber,
    piece: bytesSchema,
  }),
  response: noResponse,
  timeoutMs: callTimeoutMs,
})

/** `whole` is the size and checksum of the snapshot. */
const endCall = defineCall({
  name: 'snapshot.end',
  callers: 'trusted',
  request: Type.Object({ ...messageFields, whole: receivedPart }),
  response: noResponse,
  timeoutMs: callTimeoutMs,
})

export interface SnapshotSending {
  readonly message: SnapshotMessage
  /** Opens a stream to the member's machine. Called again after each disconnection. */
  readonly dial: () => Promise<CallStream>
  /** Reads the snapshot from the beginning. Called again after each disconnection. */
  readonly read: () => AsyncIterable<Uint8Array>
  /**
   * False when this member no longer leads in the message's term. The sender then stops retrying, to avoid disturbing
   * the transfer of another leader.
   */
  readonly isWanted: () => boolean
  readonly clock: Clock
}

/** Rejects when the receiving member did not accept every piece. */
export async function sendSnapshot(sending: SnapshotSending): Promise<void> {
  const { isWanted, clock } = sending
  const progress = { reached: 0 }
  let disconnects = 0
  for (let mayResume = true; ;) {
    const reachedBefore = progress.reached
    try {
      if (await sendOnce(sending, mayResume, progress)) return
      mayResume = false
    } catch (error) {
      disconnects = progress.reached > reachedBefore ? 1 : disconnects + 1
      const isDisconnect = error instanceof JangadaError && disconnectCodes.has(error.code)
      if (!isDisconnect || disconnects > consecutiveDisconnectsMax || !isWanted()) throw error
      mayResume = true
      await sleep(clock, pauseAfterDisconnectMs)
    }
  }
}

const disconnectCodes: ReadonlySet<string> = new Set(['JGD_OUTCOME_UNKNOWN', 'JGD_UNREACHABLE'])

/** Returns false if the bytes that the member already has are not a prefix of this snapshot. */
async function sendOnce(
  { message, dial, read }: SnapshotSending,
  mayResume: boolean,
  progress: { reached: number },
): Promise<boolean> {
  const { kind: _kind, ...body } = message
  const calls = await dial()
  const begin = { ...body, resume: mayResume }
  const { taken: received } = await calls.call(beginCall, begin)
  if (received === 'all') return true
  let sent: ReceivedPart = nothingReceived
  for await (const piece of read()) {
    const skippedBytes = Math.min(piece.length, Math.max(0, received.bytes - sent.bytes))
    sent = addPiece(sent, piece.subarray(0, skippedBytes))
    if (sent.bytes === received.bytes && sent.crc !== received.crc) return false
    const rest = piece.subarray(skippedBytes)
    if (rest.length === 0) continue
    await calls.call(pieceCall, { index: message.snapshot.index, at: sent.bytes, piece: rest })
    sent = addPiece(sent, rest)
    // A member may lose its part and start over, so resent bytes do not count as progress.
    progress.reached = Math.max(progress.reached, sent.bytes)
  }
  if (sent.bytes < received.bytes) return false
  await calls.call(endCall, { ...body, whole: sent })
  return true
}

const addPiece = ({ bytes, crc }: ReceivedPart, piece: Uint8Array): ReceivedPart =>
  piece.length === 0 ? { bytes, crc } : { bytes: bytes + piece.length, crc: crc32(piece, crc) }

/** The receiver's handlers. `machineOf` returns the machine of a member, or undefined if the member is unknown here. */
export function snapshotHandlers(
  member: () => Member | undefined,
  machineOf: (id: MemberId) => string | undefined,
): readonly Handler[] {
  const requireMember = (): Member => {
    const currentMember = member()
    if (currentMember !== undefined) return currentMember
    throw new JangadaError('JGD_UNREACHABLE', 'this machine has no member')
  }
  const requireReceiver = (message: SnapshotMessage, sender: Sender): Member => {
    requireValidSender(requireMember(), message, sender, machineOf(message.from))
    return requireMember()
  }
  return [
    handle(beginCall, async (begin, context) => {
      const message = toMessage(begin)
      const sender = senderOf(message, context)
      const receiver = requireReceiver(message, sender)
      const hasAll = (): boolean => receiver.status().commit >= message.snapshot.index
      if (hasAll()) return { taken: 'all' as const }
      const taken = await receiver.snapshots.receiveBegin(message.snapshot, begin.resume, sender)
      // On a slow disk, the end of the previous attempt may have finished only now.
      return { taken: hasAll() ? ('all' as const) : taken }
    }),
    handle(pieceCall, async ({ index: snapshotIndex, piece, at }, { peer }) => {
      const { snapshots } = requireMember()
      await snapshots.receivePiece(index(snapshotIndex), piece, peer.machineId, at)
    }),
    handle(endCall, async (end, context) => {
      const message = toMessage(end)
      const sender = senderOf(message, context)
      const { snapshots } = requireReceiver(message, sender)
      const discard = await snapshots.receiveEnd(message.snapshot, sender, end.whole)
      let isAccepted = false
      try {
        const currentMember = requireReceiver(message, sender)
        currentMember.receive([message])
        isAccepted = currentMember.status().isRestoring
      } finally {
        // Raft ignores the snapshot if the member already has its entries, or follows another leader.
        if (!isAccepted) await discard()
      }
    }),
  ]
}

/**
 * Throws when the message is not for this member, or not from the leader. `machine` is the machine
 * of the sending member; undefined when this machine does not know that member yet.
 */
function requireValidSender(
  currentMember: Member,
  { from, to, term: senderTerm }: SnapshotMessage,
  { machineId }: Sender,
  machine: string | undefined,
): void {
  if (currentMember.id !== to) {
    throw new JangadaError('JGD_UNREACHABLE', 'this machine does not run the requested member')
  }
  if (machine !== undefined && machine !== machineId) {
    throw new JangadaError('JGD_FORBIDDEN', `member ${from} belongs to another machine`)
  }
  const { leader, term: ownTerm } = currentMember.status()
  if (senderTerm === ownTerm && leader !== noMember && leader !== from) {
    throw new JangadaError('JGD_CONFLICT', `member ${leader} leads in term ${ownTerm}`)
  }
}

const senderOf = ({ from, term: senderTerm }: SnapshotMessage, { peer }: CallContext): Sender => ({
  machineId: peer.machineId,
  id: from,
  term: senderTerm,
})

const malformedRequestError = (message: string): JangadaError =>
  new JangadaError('JGD_BAD_REQUEST', message)

/** Throws JGD_BAD_REQUEST for values that would break the invariants of Raft and its log. */
function toMessage(body: Omit<RequestOf<typeof endCall>, 'whole'>): SnapshotMessage {
  const { voters, outgoing, learners, learnersNext, autoLeave } = body.snapshot.config
  const toIds = (list: readonly number[]): MemberId[] => list.map(memberId)
  const config: ConfState = {
    voters: toIds(voters),
    outgoing: toIds(outgoing),
    learners: toIds(learners),
    learnersNext: toIds(learnersNext),
    autoLeave,
  }
  const fault = brokenInvariantOf(config)
  if (fault !== undefined) throw malformedRequestError(`the members of a snapshot: ${fault}`)
  if (voters.length === 0) throw malformedRequestError('a snapshot must have voters')
  if (body.snapshot.term > body.term)
    throw malformedRequestError('a snapshot cannot be from a later term')
  return {
    kind: 'snapshot',
    from: memberId(body.from),
    to: memberId(body.to),
    term: term(body.term),
    session: body.session as Session,
    snapshot: { index: index(body.snapshot.index), term: term(body.snapshot.term), config },
  }
}
