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
    const setting = settings.find((each) => each.name === name)
    if (setting === undefined) {
      const names = settings.map((each) => each.name)
      const suggestion = nearestWord(name, names)
      throw badRequest(
        `${kind} have no setting ${name}`,
        suggestion === undefined
          ? `the settings are ${names.join(', ')}`
          : `did you mean ${suggestion}?`,
      )
    }
    const changed = setting.withValue(before, text)
    if (changed === undefined) throw badRequest(`${name}=${text}: expected ${setting.values}`)
    return changed
  }, record)
}
