/** Checks values against TypeBox schemas. */
import type { Static, TSchema } from 'typebox'
import { Compile, type Validator } from 'typebox/compile'

/**
 * Returns a type guard for the schema. Compiling a schema takes about a millisecond, and a process uses only some of its
 * schemas, so the guard compiles it at the first check.
 */
export function schemaGuard<S extends TSchema>(schema: S): (value: unknown) => value is Static<S> {
  let compiled: Validator | undefined
  return (value): value is Static<S> => {
    compiled ??= Compile(schema)
    return compiled.Check(value)
  }
}
