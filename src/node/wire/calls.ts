/**
 * A call between machines is declared once: its name, who may make it, its schemas and its timeout. The caller and the
 * handler get their types from the declaration, and each side checks what it receives against it.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../base/errors.ts'
import { schemaGuard } from '../../core/records/schema-guard.ts'

/**
 * `trusted` excludes restricted workers. With `all`, the handler must check that a restricted worker may use the given
 * arguments.
 */
export type Callers = 'trusted' | 'all'

/** A call with one response. */
export interface Call<Request = unknown, Response = unknown> {
  readonly name: string
  readonly callers: Callers
  readonly timeoutMs: number
  /** For a call that is repeated until it succeeds: its time limit grows while a connection answers it slowly. */
  readonly isPatient?: boolean
  readonly checkRequest: (body: unknown) => Request
  readonly checkResponse: (body: unknown) => Response
}

/** A call with any number of items, and without a time limit. */
export interface StreamingCall<Request = unknown, Item = unknown> {
  readonly name: string
  readonly callers: Callers
  /** How many items the handler may be ahead of the caller. A smaller window saves memory when the items are large. */
  readonly window: number
  readonly checkRequest: (body: unknown) => Request
  readonly checkItem: (body: unknown) => Item
}

/** The largest window of a streaming call, and its default. */
export const streamingWindow = 64

export type RequestOf<C extends Call | StreamingCall> = ReturnType<C['checkRequest']>
export type ResponseOf<C extends Call> = ReturnType<C['checkResponse']>

/** What may be sent where a `T` is received: it may be read-only at any depth. */
export type Sent<T> = NoInfer<DeepReadonly<T>>
type DeepReadonly<T> = unknown extends T
  ? T
  : T extends string | number | boolean | Uint8Array
    ? T
    : { readonly [Key in keyof T]: DeepReadonly<T[Key]> }

/** Makes calls to one machine. `CallStream` names the errors. */
export interface Calls {
  /** `timeoutMs` is for the few calls whose time depends on the cluster or on the request. */
  call<Request, Response>(
    call: Call<Request, Response>,
    request: Sent<Request>,
    timeoutMs?: number,
  ): Promise<Response>
  streamingCall<Request, Item>(
    call: StreamingCall<Request, Item>,
    request: Sent<Request>,
    signal: AbortSignal,
  ): AsyncGenerator<Item>
}

export function defineCall<Request extends Type.TSchema, Response extends Type.TSchema>(
  declaration: Pick<Call, 'name' | 'callers' | 'timeoutMs' | 'isPatient'> & {
    readonly request: Request
    readonly response: Response
  },
): Call<Type.Static<Request>, Type.Static<Response>> {
  const { name, callers, timeoutMs, isPatient = false, request, response } = declaration
  return {
    name,
    callers,
    timeoutMs,
    isPatient,
    checkRequest: checker(request, `the request of ${name}`),
    checkResponse: checker(response, `the response to ${name}`),
  }
}

export function defineStreamingCall<Request extends Type.TSchema, Item extends Type.TSchema>(
  declaration: Pick<StreamingCall, 'name' | 'callers'> & {
    readonly request: Request
    readonly item: Item
    readonly window?: number
  },
): StreamingCall<Type.Static<Request>, Type.Static<Item>> {
  const { name, callers, window = streamingWindow, request, item } = declaration
  return {
    name,
    callers,
    window,
    checkRequest: checker(request, `the request of ${name}`),
    checkItem: checker(item, `an item of ${name}`),
  }
}

/** Returns a function that throws JGD_BAD_REQUEST for a value that does not match. */
export function checker<S extends Type.TSchema>(
  schema: S,
  subject = 'the data',
): (value: unknown) => Type.Static<S> {
  const isValid = schemaGuard(schema)
  return (value) => {
    if (isValid(value)) return value
    throw new JangadaError('JGD_BAD_REQUEST', `${subject} does not match its schema`)
  }
}

/** A type without a check. It is only for the responses of members, and for a request that its handler checks. */
export const unchecked = <T>() => Type.Unsafe<T>({})

export const noRequest = Type.Object({})
export const noResponse = unchecked<void>()
/** A MessagePack `bin` value. */
export const bytesSchema = Type.Refine(
  unchecked<Uint8Array>(),
  (value) => value instanceof Uint8Array,
)
