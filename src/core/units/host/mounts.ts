/**
 * Finds the data that a host unit's commands mount into containers, so that it ties the unit to its machine. The commands
 * may be scripts, which only a shell can read exactly. So whatever a shell would compute counts as unknown.
 */
import type { HostConfig } from '../../../base/units/container-spec.ts'
import { mountsOf } from '../docker/run.ts'
import { valuesOfKey } from '../sections/service.ts'
import { unknownValue } from '../syntax/words.ts'
import type { LocatedOption } from '../types.ts'

/** A longer variable counts as unknown, which bounds the length of an expanded command. */
const variableMax = 256
const substitution = /\$?\$(?:\{([^${}]*)\}|(\w+)|\([^()]*\))|`[^`]*`/g
const dockerRun = /\bdocker(?: +container)? +(?:run|create)\s((?:[^;|&"']|"[^"]*"|'[^']*')*)/g

const wordsOf = (text: string): readonly string[] =>
  Array.from(text.matchAll(/(?:[^\s"']|"[^"]*"|'[^']*')+/g), ([word]) =>
    word.replaceAll(/["']/g, ''),
  )

/** One entry for each `docker run` and `docker create`. `expand` returns the value of a specifier such as `%i`. */
export function findMounts(
  options: readonly LocatedOption[],
  expand: (specifier: string) => string | undefined,
): readonly { readonly line: number; readonly mounts: HostConfig }[] {
  // An environment file may override any variable.
  const hasFile = valuesOfKey(options, 'Service', 'EnvironmentFile').length > 0
  const variables = new Map(
    (hasFile ? [] : valuesOfKey(options, 'Service', 'Environment'))
      .flatMap(({ value }) => wordsOf(value))
      .filter((word) => word.length <= variableMax)
      .map((word) => [word.split('=', 1)[0], word.slice(word.indexOf('=') + 1)]),
  )
  return options.flatMap(({ section, name, value, line }) => {
    if (section !== 'Service' || !name.startsWith('Exec')) return []
    const script = value
      .replaceAll(
        substitution,
        (_, braced?: string, plain?: string) => variables.get(braced ?? plain) ?? unknownValue,
      )
      .replaceAll(/%\w/g, (specifier) => expand(specifier) ?? unknownValue)
      .replaceAll(/\\(?=["'\s])/g, '')
    return Array.from(script.matchAll(dockerRun), ([, words = '']) => ({
      line,
      mounts: mountsOf(wordsOf(words)),
    }))
  })
}
