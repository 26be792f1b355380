/**
 * Works out what a unit from the corpus (a collection of fleet unit files) needs in order to run: other units,
 * programs, files and labels.
 */
import { parseUnitName } from '../../src/core/units/names.ts'
import { coreosServices, servicesOnEveryMachine } from '../../src/core/units/sections/service.ts'
import { type CorpusFile, type Unit, unitOf } from './fleet.ts'

export interface Case {
  readonly file: CorpusFile
  /** The units in start order. The last stage contains `file`. Units in a cycle share a stage. */
  readonly stages: readonly (readonly Unit[])[]
  readonly units: readonly Unit[]
  /** The CoreOS services and the mounts that the units expect to find on their machine. */
  readonly machineUnits: readonly string[]
  /** The absolute paths in the commands. A path that the host lacks becomes a stub program. */
  readonly programs: readonly string[]
  /** The main programs of long-running services, except those in system directories. Their stubs do not exit. */
  readonly daemons: readonly string[]
  readonly environmentFiles: readonly string[]
  /** The text that is written to every environment file. */
  readonly variables: string
  /** The labels that placement asks for, as `key=value`. */
  readonly labels: readonly string[]
  readonly registries: readonly string[]
}

export function caseOf(file: CorpusFile, corpus: readonly CorpusFile[]): Case {
  const siblings = corpus.filter(({ repository }) => repository === file.repository)
  const { stages, machineUnits } = startOrder(file, siblings)
  const units = stages.flat()
  const settings = settingsOf(units)
  const daemons = settingsOf(units.filter(({ text }) => !/^Type=oneshot/m.test(text)))
  return {
    file,
    stages,
    units,
    machineUnits,
    programs: matches(settings, /(?:^Exec\w+=-?|-c ["']\s*|\$\()(\/[\w./-]+)/gm),
    daemons: matches(daemons, /^ExecStart=-?(?:\S+sh -c ["']\s*)?(\/[\w./-]+)/gm).filter(
      (program) => !/^(\/usr)?\/s?bin\//.test(program),
    ),
    environmentFiles: matches(settings, /(?:^EnvironmentFile=-?|--env-file[= ])(\/[\w./-]+)/gm),
    variables: variablesOf(settings),
    labels: units
      .flatMap(({ parsed }) => (parsed.ok ? Object.entries(parsed.spec.placement.metadata) : []))
      .map(([key, [value]]) => `${key}=${value}`),
    registries: matches(settings, /[ ="]([a-z\d][\w-]*(?:(?:\.[\w-]+)+(?::\d+)?|:\d+))\/\w/g),
  }
}

const matches = (text: string, pattern: RegExp): readonly string[] => [
  ...new Set([...text.matchAll(pattern)].map(([, found = '']) => found)),
]

/** One `name=value` line for each setting, without comments and continued lines. */
const settingsOf = (units: readonly Unit[]): string =>
  units
    .flatMap(({ parsed }) => (parsed.ok ? parsed.options : []))
    .map(({ name, value }) => `${name}=${value}\n`)
    .join('')

function startOrder(
  file: Unit,
  siblings: readonly CorpusFile[],
): Pick<Case, 'stages' | 'machineUnits'> {
  const stages: Unit[][] = []
  const machineUnits = new Set<string>()
  const visited = new Set<string>()
  let cycle: Unit[] = []
  const visit = (unit: Unit, dependents: readonly string[]): void => {
    visited.add(unit.name)
    const needed = dependenciesOf(unit)
    for (const name of needed) {
      if (visited.has(name) || servicesOnEveryMachine.has(name)) continue
      const sibling = findSibling(name, siblings)
      const isMachineUnit = coreosServices.has(name) || !name.endsWith('.service')
      if (sibling === undefined && isMachineUnit) machineUnits.add(name)
      else visit(sibling ?? stubUnit(name, unit), [...dependents, unit.name])
    }
    cycle.push(unit)
    if (needed.some((name) => dependents.includes(name))) return
    stages.push(cycle)
    cycle = []
  }
  visit(file, [])
  return { stages, machineUnits: [...machineUnits] }
}

/** The declared dependencies, the service of a timer, and the units named in `--link` or `--volumes-from`. */
function dependenciesOf(unit: Unit): readonly string[] {
  if (!unit.parsed.ok) return []
  const { spec } = unit.parsed
  const { dependencies, placement } = spec
  const linked = matches(settingsOf([unit]), /--(?:link|volumes-from)[= ]([\w.-]+\.service)/g)
  const activated = spec.runsAs === 'host' ? (spec.activates ?? []) : []
  return [
    dependencies.requires,
    dependencies.bindsTo,
    placement.machineOf,
    linked,
    activated,
  ].flat()
}

/** Undefined if the repository has no accepted file for the unit. */
function findSibling(name: string, siblings: readonly CorpusFile[]): Unit | undefined {
  const parsed = parseUnitName(name)
  const template = parsed.ok ? parsed.name.templateName : undefined
  return [name, template]
    .flatMap((wanted) => siblings.filter(({ path }) => path.endsWith(`/${wanted}`)))
    .map(({ text }) => unitOf(name, text))
    .find((unit) => unit.parsed.ok)
}

/** Stands in for a missing unit. Its container has the name that `dependent` most likely expects. */
function stubUnit(name: string, dependent: Unit): Unit {
  const isNamedInFull = ['-from', '--link'].some((flag) =>
    dependent.text.includes(`${flag} ${name}`),
  )
  const container = isNamedInFull ? name : name.replace(/\.service$/, '').replace('@', '-')
  return unitOf(
    name,
    `[Service]\nExecStart=/usr/bin/docker run --rm --name ${container} -p 18000-18099:8080 stub\n`,
  )
}

/** Gives a plausible value to each variable that the units use but do not set. */
function variablesOf(settings: string): string {
  const assignments = matches(settings, /^Environment=(.*)/gm).join(' ')
  const own = new Set([...matches(assignments, /(\w+)=/g), 'HOME', 'HOSTNAME', 'PATH'])
  return matches(settings, /\$\{?([A-Za-z_]\w*)/g)
    .filter((name) => !own.has(name) && !/^COREOS_P\w+_IPV4$/.test(name))
    .map((name) => `${name}=${stubValues.find(([pattern]) => pattern.test(name))?.[1] ?? 'stub'}\n`)
    .join('')
}

const stubValues: readonly (readonly [RegExp, string])[] = [
  [/IP|ADDR/, '127.0.0.1'],
  [/PORT/, '7000'],
  [/OPTS/, '--env=STUB=1'],
  [/DATA$|DIR|PATH/, '/srv/stub'],
]
