/** Reports a problem of a generated unit file at the Compose key that caused it, because the user never wrote that file. */
import { composeKeyOf } from './describe.ts'
import type { Field } from './values.ts'

/** `reason` has the form `Key=value: text`, `ExecStart=: --flag: text`, or only a text. `owner` is the service or network. */
export function reportUnitProblem(owner: Field, reason: string): void {
  const whole = reason.replace(/^ExecStart(?:Pre)?=: /, '')
  const [start = '', flag, key] = /^(?:--([\w-]+): |(\w+)=(?:: )?)/.exec(whole) ?? []
  const path = composeKeyOf(flag ?? key ?? '')?.split('.') ?? []
  const text = whole
    .slice(path.length > 0 ? start.length : 0)
    .replaceAll(
      /(?<!\S)--([\w-]+)/g,
      (_all, name: string) => composeKeyOf(name) ?? name.replaceAll('-', '_'),
    )
    .replaceAll(/(?<=\b(?:a|the) )unit\b/g, 'service')
  path.reduce((field, each) => field.get(each), owner).error(text)
}
