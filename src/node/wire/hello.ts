/**
 * The first frame of every stream between two nodes, in both directions. It identifies the sender, the purpose of the
 * stream, and the wire format and feature level that the sender supports.
 */
import * as Type from 'typebox'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import { Packr } from 'msgpackr/pack'

/** Increased when frames change in a way that an older node could misread. */
export const wireFormat = 1

export const helloSchema = Type.Object({
  format: Type.Integer({ minimum: 1 }),
  clusterId: Type.String({ maxLength: 64 }),
  machineId: Type.String({ maxLength: 64 }),
  /**
   * `bulk` carries large Raft appends, `control` all other Raft messages, and `calls` requests and responses.
   */
  purpose: Type.Union([Type.Literal('control'), Type.Literal('bulk'), Type.Literal('calls')]),
  /** The member that sends the hello, or 0 for a worker. */
  memberId: Type.Integer({ minimum: 0 }),
  /**
   * The member that the sender wants to reach, or 0 for any. If a different member answers, the stream is refused.
   */
  toMemberId: Type.Integer({ minimum: 0 }),
  featureLevel: Type.Integer({ minimum: 0 }),
})
export type Hello = Type.Static<typeof helloSchema>

const packr = new Packr({ useRecords: false })
const isHello = schemaGuard(helloSchema)

export const encodeHello = (hello: Hello): Uint8Array => packr.pack(hello)

/** Undefined when the bytes are not a hello. */
export function decodeHello(payload: Uint8Array): Hello | undefined {
  try {
    const value: unknown = packr.unpack(payload)
    return isHello(value) ? value : undefined
  } catch {
    return undefined
  }
}
