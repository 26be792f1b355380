/** Compares how Jangada reads a `[Container]` section with the `podman run` line that Quadlet's generator writes for it. */
import { isDeepStrictEqual } from 'node:util'
import type { ContainerSpec } from '../../src/base/units/container-spec.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { parseUnexpanded, splitWords } from '../../src/core/units/syntax/words.ts'
import type { ContainerUnitSpec } from '../../src/core/units/types.ts'
import { expandContainer } from '../core/units/helpers.ts'

/** The generator's line for each case of `forms.ts`, by key and form. Null if the generator refuses the file. */
export type RecordedCommands = Record<string, Record<string, string | null>>
export const recordedCommandsPath = `${import.meta.dirname}/commands.json`

/** The words after `podman run`, without those that Quadlet writes for every file. */
export function commandOf(service: string): string {
  const line = /^ExecStart=\S+ (?:\S+ )*?run (.*)$/m.exec(service)?.[1] ?? ''
  return line
    .replace(/^--name systemd-\S+ /, '')
    .replace('--replace --rm ', '')
    .replace('--cgroups=split ', '')
    .replace('--sdnotify=conmon -d ', '')
    .replaceAll(/--(?:init|read-only)=false /g, '')
}

export type Outcome =
  | { readonly kind: 'same' | 'warned' | 'intended' | 'refused by both' | 'refused by Quadlet' }
  | { readonly kind: 'refused' | 'different'; readonly details: string }

export function compareWithCommand(name: string, text: string, command: string | null): Outcome {
  const own = parseContainerUnit(name, text, { isNew: true })
  if (command === null) return { kind: own.ok ? 'refused by Quadlet' : 'refused by both' }
  const expected = containerOfCommand(name, text, command)
  if (!own.ok) {
    const details = own.problems.map(({ reason }) => reason).join('\n')
    return expected === undefined ? { kind: 'refused by both' } : { kind: 'refused', details }
  }
  const found = describe(own.spec)
  if (isDeepStrictEqual(found, expected)) return { kind: 'same' }
  if (own.warnings.some(({ reason }) => reason.includes('Quadlet'))) return { kind: 'warned' }
  // After an empty value, the generator writes these two flags without one. Jangada clears the key.
  if (/--log-driver {2}|seccomp= /.test(command)) return { kind: 'intended' }
  return { kind: 'different', details: `${JSON.stringify(found)} is not ${command}` }
}

/** Undefined if Jangada refuses a value of the line. */
function containerOfCommand(name: string, text: string, command: string): unknown {
  const variables = text.match(/^\[Service\]$[^[]*/m)?.[0].match(/^Environment(?:File)?=.*/gm) ?? []
  const unit = parseContainerUnit(name, `[Container]\nImage=a\n[Service]\n${variables.join('\n')}`)
  const split = splitWords(command)
  if (!unit.ok || !split.ok) return undefined
  const parsed = split.words.map((word) => parseUnexpanded(word, unit.spec, { variables: true }))
  const words = parsed.flatMap((word) => (word.ok ? [word.parts] : []))
  if (words.length < parsed.length) return undefined
  return describe({ ...unit.spec, container: { ...unit.spec.container, words } })
}

/** The container and its secrets. Each file of the machine defines a variable that is named after its path. */
function describe(spec: ContainerUnitSpec, files: Record<string, string> = {}): unknown {
  const result = expandContainer(spec, files)
  if (result.kind === 'problem') return undefined
  if (result.kind === 'ready') return [sorted(result.container), result.secrets, result.pullPolicy]
  const contentOf = (path: string) =>
    path.endsWith('.json') ? JSON.stringify({ path }) : `${path.replaceAll(/\W/g, '_')}=1`
  const more = Object.fromEntries(result.paths.map((path) => [path, contentOf(path)]))
  return describe(spec, { ...files, ...more })
}

/** Removes what has no meaning: the order of some lists, and the case of capabilities. */
function sorted({ Env = [], HostConfig = {}, ...container }: ContainerSpec): ContainerSpec {
  const { CapAdd = [], CapDrop = [], SecurityOpt = [] } = HostConfig
  return {
    ...container,
    Env: Env.toSorted(),
    HostConfig: {
      ...HostConfig,
      CapAdd: CapAdd.map((name) => name.toUpperCase()),
      CapDrop: CapDrop.map((name) => name.toUpperCase()),
      SecurityOpt: SecurityOpt.toSorted(),
    },
  }
}
