/** Applies `NAME=VALUE` changes to a record with named settings, such as a subnet or a boot profile. */
import { nearestWord } from '../../base/text/nearest.ts'
import { badRequest } from './errors.ts'

interface Setting<Value> {
  readonly name: string
  /** Describes the allowed values. */
  readonly values: string
  /** Undefined when `text` is not an allowed value. */
  readonly withValue: (record: Value, text: string) => Value | undefined
}

/** Throws for an unknown setting or a wrong value. `kind` names the records in the message: `subnets`. */
export function applyChanges<Value>(
  kind: string,
  settings: readonly Setting<Value>[],
  record: Value,
  changes: readonly (readonly [string, string])[],
): Value {
  return changes.reduce((before, [name, text]) => {
    const setting = findSetting(settings, name, `${kind} have no setting ${name}`)
    const changed = setting.withValue(before, text)
    if (changed === undefined) throw badRequest(`${name}=${text}: expected ${setting.values}`)
    return changed
  }, record)
}

/** Throws `message` for an unknown name. */
export function findSetting<S extends { readonly name: string }>(
  settings: readonly S[],
  name: string,
  message: string,
): S {
  const found = settings.find((setting) => setting.name === name)
  if (found !== undefined) return found
  const names = settings.map((setting) => setting.name)
  const suggestion = nearestWord(name, names)
  throw badRequest(
    message,
    suggestion === undefined
      ? `the settings are ${names.join(', ')}`
      : `did you mean ${suggestion}?`,
  )
}
