/**
 * The errors of the v2 keys API, with etcd's codes, texts and HTTP statuses. Clients recognise errors by their codes
 * and texts, so these must stay exact.
 */

const errors = {
  keyNotFound: [100, 404, 'Key not found'],
  compareFailed: [101, 412, 'Compare failed'],
  notFile: [102, 403, 'Not a file'],
  notDirectory: [104, 400, 'Not a directory'],
  exists: [105, 412, 'Key already exists'],
  readOnly: [107, 400, 'Root is read only'],
  notEmpty: [108, 403, 'Directory not empty'],
  unauthorized: [110, 401, 'The request requires user authentication'],
  emptyPrevValue: [201, 400, 'PrevValue is Required in POST form'],
  invalidTtl: [202, 400, 'The given TTL in POST form is not a number'],
  invalidIndex: [203, 400, 'The given index in POST form is not a number'],
  invalidField: [209, 400, 'Invalid field'],
  refreshWithValue: [211, 400, 'Value provided on refresh'],
  refreshWithoutTtl: [212, 400, 'A TTL must be provided on refresh'],
  internal: [300, 500, 'Raft Internal Error'],
  historyCleared: [401, 400, 'The event in requested index is outdated and cleared'],
} as const

export class V2Error extends Error {
  override readonly name = 'V2Error'
  readonly status: number
  readonly body: {
    readonly errorCode: number
    readonly message: string
    readonly cause: string
    readonly index: number
  }

  /** `index` is the revision at which the request was refused; 0 if the store was not read. */
  constructor(kind: keyof typeof errors, cause: string, index = 0) {
    const [errorCode, status, message] = errors[kind]
    super(`${message} (${cause})`)
    this.status = status
    this.body = { errorCode, message, cause, index }
  }
}

/** After this error a write may or may not have been applied. */
export const timeoutError = (): V2Error => new V2Error('internal', 'etcdserver: request timed out')
