/**
 * Every accepted setting has an effect or causes a warning. A setting has an effect if it changes the container spec
 * sent to the engine, or changes a parsed field that the agent, the scheduler or the API reads.
 */
import t from 'tap'
import { dockerFlags } from '../../../src/core/units/docker/flags.ts'
import type { ContainerParseResult } from '../../../src/core/units/types.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import { volumePolicyKeys } from '../../../src/core/units/sections/volume-policy.ts'
import { readSources } from '../../tidy/source.ts'
import { withoutBackquotes, keyRows, unitWith } from './doc-rows.ts'
import { expandContainer } from './helpers.ts'

/**
 * Settings that are allowed to have no effect: they state the default behaviour, or do not concern the cluster.
 */
const needsNoEffect: Readonly<Record<string, string>> = {
  'Unit.Documentation': 'for readers of the file',
  'X-Fleet.RunAs': 'it only keeps the file from becoming a host unit',
  'X-Compose.Service': 'for readers of the file',
  'Install.WantedBy': 'for systemctl enable, as in fleet',
  'Install.RequiredBy': 'for systemctl enable, as in fleet',
  'Install.Also': 'for systemctl enable, as in fleet',
  'Install.Alias': 'for systemctl enable, as in fleet',
  'Service.ExecStopPost': 'the agent removes containers that have ended',
  'Container.ContainerName': 'other commands in the file use this name',
  '--detach': 'the agent always runs containers in this way',
  '--rm': 'the agent removes containers that have ended',
  '--name': 'other commands in the file use this name',
}

const otherSources = readSources('src', '.ts').filter(
  ({ path }) => !/^src\/(core\/units|tools)\//.test(path),
)

/**
 * The unit fields that other code reads, such as `restart` and `placement.fencing`. The test finds them by searching
 * for expressions such as `spec.restart` and `{ restart } = spec`.
 */
const readFields = new Set(
  otherSources.flatMap(({ text: source }) => [
    ...[...source.matchAll(/\bspec\.([a-zA-Z]+(?:\.[a-zA-Z]+)?)/g)].map(([, path = '']) => path),
    ...[...source.matchAll(/\{([^{}]*)\} = (?:parsed\.)?spec\b/g)].flatMap(([, names = '']) =>
      names.split(',').map((name) => name.trim()),
    ),
  ]),
)

/**
 * All words in the source of placement, reconcile and node. A field is considered read only if its name appears there.
 * Code that only passes on the whole object, such as `spec.placement`, does not count.
 */
const namedWords = new Set(
  otherSources
    .filter(({ path }) => /^src\/(core\/(placement|reconcile)|node)\//.test(path))
    .flatMap(({ text: source }) => source.match(/\w+/g) ?? []),
)
const isNamed = (field: string): boolean => namedWords.has(field)

/** Serializes all parts of a unit that other code reads. */
function effectsOf(result: ContainerParseResult): string {
  if (!result.ok) return JSON.stringify(result.problems)
  const { spec, warnings } = result
  const fields = [...readFields].map((path) => {
    const [name = '', field] = path.split('.')
    const value: unknown = Reflect.get(spec, name)
    if (typeof value !== 'object' || value === null || name === 'container') return [path, value]
    const known = Object.entries(value).filter(([key]) => key === (field ?? key) && isNamed(key))
    return [path, Object.fromEntries(known)]
  })
  // The list of the flags' names would change with every flag.
  const container = spec.kind === 'template' ? undefined : { ...expandContainer(spec), flags: [] }
  return JSON.stringify({ fields, container, warnings: warnings.map(({ reason }) => reason) })
}

/** Adds `-e A` to the docker run line, so that a change to the unit's variable `A` changes the container. */
const effects = (text: string): string =>
  effectsOf(parseContainerUnit('web.service', text.replace(' busybox', ' -e A busybox')))

const mounting = (path: string) => (text: string) =>
  text.replace(' busybox', ` -v ${path}:/data busybox`)
/** These keys have an effect only on a unit that mounts a host path, or a volume. */
const unitsWithHostPath: Readonly<Record<string, (text: string) => string>> = {
  SharedPaths: mounting('/mnt/nfs'),
  DisposablePaths: mounting('/var/cache/app'),
  ...Object.fromEntries(volumePolicyKeys.map((key) => [key, mounting('data')])),
  PathsOf: (text) => `${mounting('/srv')(text)}\n[X-Fleet]\nWaitForAttach=true\n`,
}

t.test('every accepted key has an effect, or a warning', async (t) => {
  t.ok(
    readFields.has('restart') && readFields.has('timeoutStartMs'),
    'the search finds the code that reads unit fields',
  )
  for (const [section = '', key = '', example] of keyRows) {
    const name = `${section}.${key}`
    if (needsNoEffect[name] !== undefined || name === 'Service.ExecStart') continue
    const line = withoutBackquotes(example)
    const unit = (text: string): string =>
      (unitsWithHostPath[key] ?? String)(unitWith(section, text))
    // A comment replaces the line, so that no other line moves.
    t.not(effects(unit(line)), effects(unit('# nothing')), line)
  }
})

t.test('every accepted flag has an effect, or a warning', async (t) => {
  for (const { name, takes, handling } of dockerFlags) {
    // All other flags are refused or passed on to the engine: docker/flags.test.ts tests them.
    if (handling.kind !== 'emulated' || needsNoEffect[`--${name}`] !== undefined) continue
    // Only `--pull` is left.
    t.equal(takes, 'value')
    const unit = (flags: string): string => `[Service]\nExecStart=docker run ${flags} busybox`
    t.not(effects(unit(`--${name} always`)), effects(unit('')), `--${name}`)
  }
})

t.test(
  'the agent waits for the time in `--stop-timeout` before it kills a container',
  async (t) => {
    const stopOf = (flags: string): unknown => {
      const parsed = parseContainerUnit(
        'web.service',
        `[Service]\nExecStart=docker run ${flags} busybox`,
      )
      const ready = parsed.ok ? expandContainer(parsed.spec) : undefined
      return ready?.kind === 'ready' ? ready.stop : undefined
    }
    t.match(stopOf('--stop-timeout 120'), { graceMs: 120_000 })
  },
)
