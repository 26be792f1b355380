/**
 * Shorthands for the typebox schemas of API responses. Each takes a description for the OpenAPI document.
 */
import * as Type from 'typebox'
import { namePrefixesMax } from '../../core/units/name-meanings.ts'

const about = (description: string | undefined): Type.TSchemaOptions =>
  description === undefined ? {} : { description }

export const string = (description?: string): Type.TString => Type.String(about(description))
export const integer = (description?: string): Type.TInteger => Type.Integer(about(description))
export const number = (description?: string): Type.TNumber => Type.Number(about(description))
export const boolean = (description?: string): Type.TBoolean => Type.Boolean(about(description))

/** A point in time, in Unix milliseconds, on the wall clock of a machine. */
export const time = (description: string): Type.TNumber =>
  number(`${description} In Unix milliseconds.`)

/** A field that is either true or absent. */
export const flag = (description: string) => Type.Optional(Type.Literal(true, { description }))

export const oneOf = <Values extends string[]>(
  values: readonly [...Values],
  description?: string,
): Type.TEnum<Values> => Type.Enum<Values>(values, about(description))

export const list = <Item extends Type.TSchema>(
  item: Item,
  description?: string,
): Type.TArray<Item> => Type.Array(item, about(description))

export const strings = (description: string): Type.TArray<Type.TString> =>
  list(string(), description)

/** An object with any keys. */
export const map = <Value extends Type.TSchema>(value: Value, description: string) =>
  Type.Record(Type.String(), value, { description })

/** An object schema that becomes a named component of the OpenAPI document, and a type in generated clients. */
export const namedSchema = <Properties extends Type.TProperties>(
  title: string,
  description: string,
  properties: Properties,
): Type.TObject<Properties> => Type.Object(properties, { title, description })

/**
 * Picks fields from a record's schema and adds their descriptions. The keys of `descriptions` select the fields. Use
 * this for responses that contain a record, or a part of one.
 */
export function fieldsOf<Properties extends Type.TProperties, Name extends keyof Properties>(
  { properties }: { readonly properties: Properties },
  descriptions: Readonly<Record<Name, string>>,
): Pick<Properties, Name> {
  const fields = Object.entries<string>(descriptions).map(([name, description]) => [
    name,
    Type.With(properties[name] ?? {}, { description }),
  ])
  return Object.fromEntries(fields) as Pick<Properties, Name>
}

/** The query of routes whose responses can quote unit files and the output of containers. */
export const redactQuery = Type.Object({
  redact: Type.Optional(boolean('Leaves out what the scope `monitor` does not see.')),
})

export const unitPrefixes = Type.Array(Type.String({ pattern: '^[\\w.:@-]{1,256}$' }), {
  maxItems: namePrefixesMax,
  description:
    'The node may leave out the units whose names begin with none of these, and their services.',
})
