/** `security_opt`. As in Docker Compose, the client reads a seccomp profile that belongs to the project. */
import { parseJson } from '../../base/encoding/parse-json.ts'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { lacksFiles } from './load.ts'
import { localPath } from './mounts.ts'
import { addFlag, type ServiceContext } from './plan.ts'
import type { Field } from './values.ts'

export function readSecurityOptions(context: ServiceContext): void {
  for (const item of context.service.get('security_opt').items()) {
    const option = withProfile(context, item, item.text() ?? '')
    if (option !== undefined && option !== '') addFlag(context, item, 'security-opt', option)
  }
}

/** If `option` names a seccomp profile on the user's computer, inlines the file. Returns undefined after an error. */
function withProfile({ project }: ServiceContext, item: Field, option: string): string | undefined {
  const written = /^seccomp[=:](?!(?:unconfined|builtin)$)(.+)$/.exec(option)?.[1]
  const path = written && localPath(project, project.directory, written)
  if (!path) return option
  if (lacksFiles(project.computer, item, 'Use the default profile')) return undefined
  const bytes = project.computer.read(path)
  if (bytes === undefined) return item.error(`the file ${written} does not exist`)
  const text = fromUtf8(bytes)
  if (!isJsonObject(text)) return item.error(`the seccomp profile ${written} is not a JSON object`)
  return `seccomp=${compactJson(text)}`
}

const isJsonObject = (text: string): boolean =>
  text.trimStart().startsWith('{') && parseJson(text) !== undefined

/**
 * Removes whitespace without parsing, because `JSON.parse` would round the 64-bit arguments of system calls. Also
 * escapes `$` and backquotes, which the unit file parser would refuse as a command substitution.
 */
const compactJson = (text: string): string =>
  text
    .replaceAll(/("(?:[^"\\]|\\.)*")|\s+/g, '$1')
    .replaceAll('`', '\\u0060')
    .replaceAll('$', '\\u0024')
