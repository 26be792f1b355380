/**
 * Carries consensus messages between members. Each peer has two streams, `control` and `bulk`, so that heartbeats and
 * votes never wait behind a long append. A message that cannot be sent now is dropped, and Raft is notified. Raft then
 * sends a fresh message, whereas a queue would deliver stale messages.
 */
import { describeError } from '../../base/errors.ts'
import type { MemberId } from '../../base/ids.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { Stream } from '../../ports/network/streams.ts'
import type { PeerConnections } from './peer-connections.ts'
import { encodeFrame, FrameReader } from './frames.ts'
import type { HandshakeResult } from './handshake.ts'
import { frameKind } from './kinds.ts'
import { decodeRaftMessage, encodeRaftMessage, type FramedMessage } from './raft-codec.ts'

/** An append with more entry bytes than this uses the bulk stream. */
const bulkThresholdBytes = 64 * 1024
/** A stream with more buffered bytes than this takes no messages until it drains. */
const maxBufferedBytes = 8 * 1024 * 1024
/**
 * A control stream without a response for this long is closed. When a network partition heals, a new stream opens
 * immediately, but the kernel's retransmission on the old stream may pause for many seconds. `SlowPeers` get more time.
 */
const responseTimeoutMs = 1200
/**
 * A member that waits for a response repeats its message within this time. After a longer gap, it expected none, or it
 * has stalled and could not read it. So the peer's time begins again.
 */
const sendGapMsMax = 500
/** After a gap of this length, the stream is replaced anyway, because the peer may have rebooted. */
const unusedMsMax = 5000
const redialMinMs = 20
const redialMaxMs = 500

type Purpose = 'control' | 'bulk'

/** Messages that are sent once and not repeated automatically. */
const electionMessages: ReadonlySet<FramedMessage['kind']> = new Set([
  'preVoteRequest',
  'voteRequest',
  'timeoutNow',
])

interface MemberStream {
  stream: Stream | undefined
  /**
   * The send time of the oldest unanswered message since the last gap. Undefined if nothing was sent since data last arrived.
   */
  unansweredSinceMs: number | undefined
  /** When the last message for the member was passed to `send`. Only for the control stream. */
  usedMs: number
  dialing: boolean
  /**
   * The newest vote request or `timeoutNow` message passed to `send` while this stream was not open. The message is
   * sent when the stream opens. Followers have no streams to each other, and a candidate requests each vote only
   * once. If its request were lost, every election would need two attempts.
   */
  pending: FramedMessage | undefined
  /**
   * No connection attempt is made before this time. The pause grows with each failure, from redialMinMs to
   * redialMaxMs.
   */
  notBeforeMs: number
  backoffMs: number
}

export interface RaftTransportOptions {
  readonly connections: PeerConnections
  readonly clock: Clock
  readonly log: Log
  /** The machine that a member belongs to. Undefined while it is not known. */
  readonly machineOf: (id: MemberId) => string | undefined
  /** Called with the messages that arrived together, in order. The list is never empty. */
  readonly onMessages: (messages: readonly FramedMessage[]) => void
  readonly onUnreachable: (id: MemberId) => void
}

export class RaftTransport {
  readonly #options: RaftTransportOptions
  readonly #streams: Readonly<Record<Purpose, Map<MemberId, MemberStream>>> = {
    control: new Map(),
    bulk: new Map(),
  }
  #closed = false

  constructor(options: RaftTransportOptions) {
    this.#options = options
  }

  send(message: FramedMessage): void {
    if (this.#closed) return
    const purpose = purposeOf(message)
    const memberStream = this.#streamOf(message.to, purpose)
    this.#closeSilentStreams(message)
    if (memberStream.stream === undefined) {
      this.#dial(message.to, purpose, memberStream)
      // The control stream is used until the bulk stream is open.
      const controlStream =
        purpose === 'bulk' ? this.#streamOf(message.to, 'control').stream : undefined
      if (controlStream === undefined) {
        if (message.kind === 'append') this.#options.onUnreachable(message.to)
        if (electionMessages.has(message.kind)) memberStream.pending = message
        return
      }
      this.#write(this.#streamOf(message.to, 'control'), controlStream, message)
      return
    }
    this.#write(memberStream, memberStream.stream, message)
  }

  /** Takes a stream that the member on the other side opened. */
  accept(handshake: HandshakeResult): void {
    const from = handshake.hello.memberId as MemberId
    const purpose = handshake.hello.purpose
    if (this.#closed || from === 0 || purpose === 'calls') {
      handshake.stream.close()
      return
    }
    this.#attach(from, purpose, handshake)
  }

  close(): void {
    this.#closed = true
    const { control, bulk } = this.#streams
    for (const { stream } of [...control.values(), ...bulk.values()]) stream?.close()
  }

  #closeSilentStreams({ to, kind }: FramedMessage): void {
    const { clock, connections, machineOf } = this.#options
    const control = this.#streamOf(to, 'control')
    const nowMs = clock.monotonicMs()
    const gapMs = nowMs - control.usedMs
    control.usedMs = nowMs
    if (control.stream === undefined || control.unansweredSinceMs === undefined) return
    const isInUse = gapMs < unusedMsMax
    if (isInUse && gapMs > sendGapMsMax) control.unansweredSinceMs = nowMs
    const silentMs = nowMs - control.unansweredSinceMs
    if (silentMs < responseTimeoutMs) return
    const machine = machineOf(to)
    if (isInUse && machine !== undefined) {
      if (silentMs < responseTimeoutMs * connections.slownessOf(machine)) return
      // A healthy member may ignore a candidate, but not its leader.
      if (kind === 'heartbeat' || kind === 'append') void connections.checkWhetherSlow(machine)
    }
    control.unansweredSinceMs = undefined
    control.stream.close()
    this.#streamOf(to, 'bulk').stream?.close()
  }

  #write(memberStream: MemberStream, stream: Stream, message: FramedMessage): void {
    if (stream.bufferedBytes > maxBufferedBytes) {
      this.#options.onUnreachable(message.to)
      return
    }
    memberStream.unansweredSinceMs ??= this.#options.clock.monotonicMs()
    stream.write(encodeFrame(frameKind.raft, encodeRaftMessage(message)))
  }

  #streamOf(id: MemberId, purpose: Purpose): MemberStream {
    const streams = this.#streams[purpose]
    let memberStream = streams.get(id)
    if (memberStream === undefined) {
      memberStream = {
        stream: undefined,
        unansweredSinceMs: undefined,
        usedMs: -Infinity,
        dialing: false,
        pending: undefined,
        notBeforeMs: 0,
        backoffMs: redialMinMs,
      }
      streams.set(id, memberStream)
    }
    return memberStream
  }

  #dial(id: MemberId, purpose: Purpose, memberStream: MemberStream): void {
    const { clock, log } = this.#options
    if (memberStream.dialing || clock.monotonicMs() < memberStream.notBeforeMs) return
    const machine = this.#options.machineOf(id)
    if (machine === undefined) return
    memberStream.dialing = true
    const failed = (error: unknown): void => {
      memberStream.dialing = false
      memberStream.pending = undefined
      memberStream.notBeforeMs = clock.monotonicMs() + memberStream.backoffMs
      memberStream.backoffMs = Math.min(redialMaxMs, memberStream.backoffMs * 2)
      log.debug('cannot open a consensus stream', { to: id, purpose, cause: describeError(error) })
    }
    this.#options.connections.raftStreamTo(machine, purpose, id).then((handshake) => {
      memberStream.dialing = false
      memberStream.backoffMs = redialMinMs
      if (this.#closed) handshake.stream.close()
      else this.#attach(id, purpose, handshake)
    }, failed)
  }

  #attach(id: MemberId, purpose: Purpose, handshake: HandshakeResult): void {
    const memberStream = this.#streamOf(id, purpose)
    const { stream } = handshake
    const reader = new FrameReader()
    // Two members may connect to each other at the same time. Both streams are read, but only the newer stream is
    // written to.
    memberStream.stream = stream
    memberStream.unansweredSinceMs = undefined
    // Responses come on the control stream, so nothing else would show that a bulk stream leads to an old address.
    const bulk = this.#streamOf(id, 'bulk').stream
    if (bulk?.peer.remoteAddress !== stream.peer.remoteAddress) bulk?.close()
    handshake.attach({
      onData: (bytes) => {
        memberStream.unansweredSinceMs = undefined
        const messages = readMessages(reader, bytes, id)
        if (messages === undefined) {
          this.#options.log.warn('a consensus stream has an invalid message', { from: id })
          stream.close()
        } else if (messages.length > 0) this.#options.onMessages(messages)
      },
      onDrain: () => undefined,
      onClose: () => {
        if (memberStream.stream === stream) memberStream.stream = undefined
        this.#options.onUnreachable(id)
      },
    })
    const { pending } = memberStream
    memberStream.pending = undefined
    if (pending !== undefined && memberStream.stream === stream)
      this.#write(memberStream, stream, pending)
  }
}

function purposeOf(message: FramedMessage): Purpose {
  if (message.kind !== 'append') return 'control'
  let bytes = 0
  for (const entry of message.entries) bytes += entry.kind === 'normal' ? entry.data.length : 64
  return bytes > bulkThresholdBytes ? 'bulk' : 'control'
}

/**
 * Adds `bytes` to `reader` and returns the complete messages. Undefined if any is invalid or not from member `from`.
 */
function readMessages(
  reader: FrameReader,
  bytes: Uint8Array,
  from: MemberId,
): readonly FramedMessage[] | undefined {
  const messages: FramedMessage[] = []
  for (const frame of reader.push(bytes) ?? [undefined]) {
    const message = frame?.kind === frameKind.raft ? decodeRaftMessage(frame.payload) : undefined
    if (message?.from !== from) return undefined
    messages.push(message)
  }
  return messages
}
