/**
 * The exchange of hellos, the first frames of a stream, in which the two nodes identify themselves. The side that
 * connects sends its hello first. The other side answers or closes the stream. Nothing else is processed until both
 * hellos have arrived. Bytes that came after the hello are passed to the stream's next owner (see `attach`).
 */
import type { Clock } from '../../ports/clock.ts'
import { type Stream, StreamError, type StreamHandlers } from '../../ports/network/streams.ts'
import { encodeFrame, type Frame, FrameReader } from './frames.ts'
import { decodeHello, encodeHello, type Hello, wireFormat } from './hello.ts'
import { frameKind } from './kinds.ts'

/** A stream on which both sides have sent their hello. */
export interface HandshakeResult {
  readonly stream: Stream
  readonly hello: Hello
  /** Hands over the stream, with the bytes that came after the hello. Call this only once. */
  attach(handlers: StreamHandlers): void
}

export interface HandshakeRules {
  /** The time limit for the other side's hello. */
  readonly timeoutMs: number
  /** Returns this side's hello. `peerHello` is the other side's hello, if that came first. */
  readonly createHello: (peerHello: Hello | undefined) => Hello
  /** Returns a reason to refuse the other side, or undefined. */
  readonly refusalOf: (peerHello: Hello, stream: Stream) => string | undefined
}

/** Waits for the other side's hello on an accepted stream and answers it. */
export function acceptHello(
  stream: Stream,
  clock: Clock,
  rules: HandshakeRules,
): Promise<HandshakeResult> {
  return waitForHello(stream, clock, rules, (hello) => {
    stream.write(encodeFrame(frameKind.hello, encodeHello(rules.createHello(hello))))
  })
}

/** Sends the first hello on a stream that this side opened. */
export function offerHello(
  stream: Stream,
  clock: Clock,
  rules: HandshakeRules,
): Promise<HandshakeResult> {
  const waiting = waitForHello(stream, clock, rules, () => undefined)
  stream.write(encodeFrame(frameKind.hello, encodeHello(rules.createHello(undefined))))
  return waiting
}

function waitForHello(
  stream: Stream,
  clock: Clock,
  rules: HandshakeRules,
  onHello: (hello: Hello) => void,
): Promise<HandshakeResult> {
  return new Promise((resolve, reject) => {
    const reader = new FrameReader()
    const fail = (reason: StreamError['reason'], message: string): void => {
      timer.cancel()
      stream.close()
      reject(new StreamError(reason, message))
    }
    const timer = clock.after(rules.timeoutMs, () => fail('slow', 'the peer sent no hello in time'))
    const handleFrames = (frames: readonly Frame[]): void => {
      const [first, ...later] = frames
      if (first === undefined) return
      const hello = first.kind === frameKind.hello ? decodeHello(first.payload) : undefined
      if (hello === undefined)
        return fail('untrusted', 'the first frame of the peer is not a hello')
      if (hello.format !== wireFormat) {
        return fail('refused', `the peer uses wire format ${hello.format}, not ${wireFormat}`)
      }
      if (hello.machineId !== stream.peer.machineId) {
        return fail(
          'untrusted',
          'the machine id in the hello differs from the one in the certificate',
        )
      }
      const refusal = rules.refusalOf(hello, stream)
      if (refusal !== undefined) return fail('refused', refusal)
      timer.cancel()
      const buffered = [...later.map((frame) => encodeFrame(frame.kind, frame.payload))]
      buffered.push(reader.remainder())
      const handshake = bufferUntilAttached(stream, hello, buffered)
      onHello(hello)
      resolve(handshake)
    }
    stream.handlers = {
      onData: (bytes) => {
        const frames = reader.push(bytes)
        if (frames === undefined) fail('untrusted', 'the peer sent an invalid frame')
        else handleFrames(frames)
      },
      onDrain: () => undefined,
      onClose: (cause) => {
        timer.cancel()
        reject(new StreamError('closed', 'the peer closed the connection before its hello', cause))
      },
    }
  })
}

/** Keeps what arrives between the hello and the call of `attach`: more bytes, or the end of the stream. */
function bufferUntilAttached(
  stream: Stream,
  hello: Hello,
  buffered: Uint8Array[],
): HandshakeResult {
  let closed: { cause: Error | undefined } | undefined
  stream.handlers = {
    onData: (bytes) => buffered.push(bytes),
    onDrain: () => undefined,
    onClose: (cause) => {
      closed = { cause }
    },
  }
  return {
    stream,
    hello,
    attach: (handlers) => {
      stream.handlers = handlers
      for (const bytes of buffered.splice(0)) if (bytes.length > 0) handlers.onData(bytes)
      if (closed !== undefined) handlers.onClose(closed.cause)
    },
  }
}
