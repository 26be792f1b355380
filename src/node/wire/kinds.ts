/** Frame kinds. A number is never reused for another kind. */
export const frameKind = {
  hello: 1,
  ping: 2,
  /** One consensus message. */
  raft: 10,
  snapshotBegin: 11,
  snapshotChunk: 12,
  snapshotEnd: 13,
  /** Begins a call. The reply is `response` or `failure`; for a streaming call, `item`s, then `end` or `failure`. */
  request: 20,
  response: 21,
  failure: 22,
  item: 23,
  end: 24,
  /** The caller of a streaming call wants no more items. */
  cancel: 25,
  /** The caller of a streaming call can receive this many more items. */
  credit: 26,
} as const
