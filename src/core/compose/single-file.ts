/** Rewrites a merged project so that it keeps its meaning as a single file in the project's directory. */
import { resolvePath, relativePath } from '../../base/text/paths.ts'
import { type LoadedProject, lookupAt } from './load.ts'
import { forItems, forKeys, type Normalizer } from './merge.ts'
import { type Mapping, mappingOf, type SourceLocation, type Value } from './values.ts'

const scalar = (at: SourceLocation, text: string): Value => ({ kind: 'scalar', at, text })

const textAt = ({ entries }: Mapping, key: string): string => {
  const value = entries.get(key)
  return value?.kind === 'scalar' ? (value.text ?? '') : ''
}

/**
 * Adds the default condition. Normalization turns a `depends_on` list into keys without values, and Docker Compose
 * refuses those.
 */
const withCondition: Normalizer = (value) =>
  value.kind === 'scalar' && value.text === null
    ? mappingOf(value.at, [['condition', scalar(value.at, 'service_started')]])
    : value

/** A variable without a value gets the value from the shell or from `.env`, if there is one. */
const withValues =
  (lookup: (name: string, at: SourceLocation) => string | undefined): Normalizer =>
  (variables) => {
    if (variables.kind !== 'mapping') return variables
    const entries = [...variables.entries].map(([name, value]) => {
      const isEmpty = value.kind === 'scalar' && value.text === null
      const text = isEmpty ? lookup(name, value.at) : undefined
      return [name, text === undefined ? value : scalar(value.at, text)] as const
    })
    return mappingOf(variables.at, entries)
  }

/**
 * Paths stay relative, unlike in Docker Compose, because an absolute path outside the project refers to the
 * machine that runs the container. The values of `env_file` stay in their files, because they are secrets.
 */
export function asSingleFile(project: LoadedProject): Value {
  const rebase = (directory: string, text: string): string =>
    directory === project.directory || /^[/~]/.test(text)
      ? text
      : relativePath(project.directory, resolvePath(directory, text)).replace(
          /^(?!\.\.?(?:\/|$))/,
          './',
        )
  const path: Normalizer = (value) =>
    value.kind === 'scalar' && value.text
      ? scalar(value.at, rebase(value.at.directory, value.text))
      : value
  const mount: Normalizer = (value) => {
    if (value.kind === 'mapping')
      return textAt(value, 'type') === 'bind' ? forKeys({ source: path })(value) : value
    if (value.kind !== 'scalar' || value.text === null) return value
    const text = value.text.replace(/^\.[^:]*(?=:)/, (source) => rebase(value.at.directory, source))
    return scalar(value.at, text)
  }
  const args = withValues((name) => project.lookup(name))
  const build: Normalizer = (value) => {
    if (value.kind !== 'mapping') return value
    const context = scalar(value.at, rebase(value.at.projectDirectory ?? value.at.directory, '.'))
    const { entries } = forKeys({ context: path, args })(value) as Mapping
    return mappingOf(value.at, [['context', context], ...entries])
  }
  const driverOptions: Normalizer = (value) =>
    value.kind === 'mapping' && /\bbind\b/.test(textAt(value, 'o'))
      ? forKeys({ device: path })(value)
      : value
  const service = forKeys({
    build,
    depends_on: forKeys({ '*': withCondition }),
    env_file: forItems((item) => forKeys({ path })(path(item))),
    environment: withValues((name, at) => lookupAt(project, at)(name)),
    label_file: forItems(path),
    volumes: forItems(mount),
  })
  const files = forKeys({ '*': forKeys({ file: path }) })
  return forKeys({
    services: forKeys({ '*': service }),
    volumes: forKeys({ '*': forKeys({ driver_opts: driverOptions }) }),
    configs: files,
    secrets: files,
  })(project.root)
}
