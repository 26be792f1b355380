/** Converts typebox schemas to OpenAPI 3.1 schemas, and collects the named ones. */
import * as Type from 'typebox'
import { assert } from '../../../base/assert.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'

/** The keywords of JSON Schema 2020-12 that the conversion reads. Other keywords are copied unchanged. */
export interface JsonSchema {
  readonly title?: string
  readonly description?: string
  readonly type?: string | readonly string[]
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly default?: unknown
  readonly required?: readonly string[]
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly patternProperties?: Readonly<Record<string, JsonSchema>>
  readonly items?: JsonSchema
  readonly contentSchema?: JsonSchema
  readonly anyOf?: readonly JsonSchema[]
  readonly allOf?: readonly JsonSchema[]
  readonly [keyword: string]: unknown
}

export const mapValues = <From, To>(
  values: Readonly<Record<string, From>>,
  convert: (value: From) => To,
): Record<string, To> =>
  Object.fromEntries(Object.entries(values).map(([name, value]) => [name, convert(value)]))

export class Components {
  readonly #byTitle = new Map<string, JsonSchema>()

  /** The named schemas that `convert` has seen, sorted by name. */
  get schemas(): Readonly<Record<string, JsonSchema>> {
    return Object.fromEntries([...this.#byTitle].toSorted(([a], [b]) => (a < b ? -1 : 1)))
  }

  /** Returns an equivalent schema, in which each schema with a title is a reference to a component. */
  convert(schema: Type.TSchema): JsonSchema {
    const { title, ...rest } = schema as JsonSchema
    const converted = simplifications.reduce((each, simplify) => simplify(each), this.#inner(rest))
    if (title === undefined) return converted
    const isUnique = sameJson(this.#byTitle.get(title) ?? converted, converted)
    assert(isUnique, `only one schema has the title ${title}`)
    this.#byTitle.set(title, converted)
    return { $ref: `#/components/schemas/${title}` }
  }

  #inner(schema: JsonSchema): JsonSchema {
    const { properties, patternProperties, items, contentSchema, anyOf, allOf } = schema
    const convert = (each: JsonSchema): JsonSchema => this.convert(each)
    return {
      ...schema,
      ...(properties && { properties: mapValues(properties, convert) }),
      ...(patternProperties && { patternProperties: mapValues(patternProperties, convert) }),
      ...(items && { items: convert(items) }),
      ...(contentSchema && { contentSchema: convert(contentSchema) }),
      ...(anyOf && { anyOf: anyOf.map(convert) }),
      ...(allOf && { allOf: allOf.map(convert) }),
    }
  }
}

/** Each function rewrites a schema into an equivalent form that people and client generators understand better. */
const simplifications: readonly ((schema: JsonSchema) => JsonSchema)[] = [
  function literalsAsEnum(schema) {
    const { anyOf, ...rest } = schema
    const areLiterals = anyOf?.every((each) => 'const' in each) === true
    return areLiterals ? { ...rest, enum: anyOf.map((each) => each.const) } : schema
  },
  function enumWithType(schema) {
    const [type, otherType] = new Set(schema.enum?.map((value) => typeof value))
    return type === undefined || otherType !== undefined ? schema : { type, ...schema }
  },
  function nullAsType(schema) {
    const { anyOf: [first, second, third] = [], ...rest } = schema
    if (typeof first?.type !== 'string' || second?.type !== 'null' || third !== undefined) {
      return schema
    }
    // Some generators drop the null from `type: [object, null]`.
    return 'enum' in first || 'const' in first || ['object', 'array'].includes(first.type)
      ? schema
      : { ...first, ...rest, type: [first.type, 'null'] }
  },
  function withoutSingleAllOf(schema) {
    const { allOf: [first, second] = [], ...rest } = schema
    return first === undefined || second !== undefined ? schema : { ...first, ...rest }
  },
  function recordAsMap(schema) {
    const { patternProperties = {}, ...rest } = schema
    const [first, second] = Object.entries(patternProperties)
    if (first === undefined || second !== undefined) return schema
    const [pattern, additionalProperties] = first
    if (pattern === Type.StringKey) return { ...rest, additionalProperties }
    return rest['additionalProperties'] === false
      ? { ...rest, propertyNames: { type: 'string', pattern }, additionalProperties }
      : schema
  },
]
