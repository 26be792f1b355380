/**
 * Describes the responses of a route for the OpenAPI document. A JSON response is a typebox schema. The functions of
 * this file describe all other responses. Nothing checks or changes a response at run time: the compiler checks the
 * handler, and a test checks the responses of a running node.
 *
 * A schema with a `title` becomes a named component of the document. Titles must be unique.
 */
import * as Type from 'typebox'

/** A response in OpenAPI's own form: a schema for each media type. */
export interface Content {
  readonly description: string
  readonly content: Readonly<Record<string, { readonly schema: Type.TSchema }>>
}

/** The responses by status. The errors that all routes share are not listed. */
export type Responses = Readonly<Record<number, Type.TSchema | Content>>

type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T

/** The type of the values of a schema, read-only at every depth. */
export type Shape<Schema extends Type.TSchema> = DeepReadonly<Type.Static<Schema>>

/** The value that a handler returns for a response. A `Uint8Array` holds JSON that is already serialized. */
export type BodyOf<Response extends Type.TSchema | Content> = Response extends Content
  ? unknown
  : Shape<Response> | Uint8Array

export const nullable = <Schema extends Type.TSchema>(
  schema: Schema,
  options?: Type.TSchemaOptions,
): Type.TUnion<[Schema, Type.TNull]> => Type.Union([schema, Type.Null()], options)

/** Describes a field whose schema is shared. The shared schema keeps its own description. */
export const withDescription = <Schema extends Type.TSchema>(
  schema: Schema,
  description: string,
): Type.TUnsafe<Type.Static<Schema>> => Type.Unsafe({ allOf: [schema], description })

/** A response with one media type, such as `text/plain`. */
export const content = (mediaType: string, schema: Type.TSchema, description: string): Content => ({
  description,
  content: { [mediaType]: { schema } },
})

export const noContent = (description: string): Content => ({ description, content: {} })

export const plainText = (description: string): Content =>
  content('text/plain', Type.String(), description)

export const bytes = (description: string): Content =>
  content('application/octet-stream', Type.String({ format: 'binary' }), description)

/**
 * A stream with one JSON value in each line. OpenAPI 3.1 cannot describe streams, so the schema describes an
 * array of all items, as OpenAPI 3.2 defines it ("Sequential Media Types").
 */
export const jsonLines = (line: Type.TSchema, description: string): Content =>
  content('application/x-ndjson', Type.Array(line), description)

/**
 * A stream of server-sent events. `dataByEvent` maps each event name to the schema of the JSON in the event's `data`.
 * The format follows OpenAPI 3.2 ("Special Considerations for Server-Sent Events").
 */
export function serverSentEvents(
  dataByEvent: Readonly<Record<string, Type.TSchema>>,
  description: string,
): Content {
  const events = Object.entries(dataByEvent).map(([name, contentSchema]) =>
    Type.Object({
      event: Type.Literal(name),
      id: Type.Optional(Type.String()),
      data: Type.String({ contentMediaType: 'application/json', contentSchema }),
    }),
  )
  return content('text/event-stream', Type.Array(Type.Union(events)), description)
}
