/**
 * Creates the container specification of a unit for one machine. The same steps run when a unit is submitted,
 * with placeholders for the machine's values. A line that can never start is therefore refused at submission.
 */
import { assert } from '../../base/assert.ts'
import { machineVariables } from '../../base/units/machine-variables.ts'
import type { Needs } from '../../base/units/resources.ts'
import { fileBudget, wordBudget } from './syntax/budget.ts'
import type { Budget } from './syntax/budget.ts'
import { expandRunWords } from './docker/empty-variables.ts'
import { parseEnvironmentFile } from './syntax/environment.ts'
import { expandHooks } from './hooks.ts'
import { findProxyLabelProblem } from './proxy-labels.ts'
import { redactValues } from './redaction.ts'
import type { FileRead, RunContext } from './docker/draft.ts'
import { imageProblems, parseDockerRun } from './docker/run.ts'
import type { RunLine, RunResult } from './docker/run.ts'
import { problemsMax } from './syntax/options.ts'
import { replaceFlagWithKey } from './sections/quadlet.ts'
import { stopRule } from './sections/service.ts'
import type { ExpansionResult, MachineFacts, UnitProblem, ContainerUnitSpec } from './types.ts'
import { expandValue, placeholderReason } from './syntax/words.ts'
import type { Resolver } from './syntax/words.ts'
import { faultOf, mapTexts, type RunFault } from './syntax/faults.ts'

/** The fields of a unit that determine its container. */
export type PlannedUnit = Pick<
  ContainerUnitSpec,
  | 'container'
  | 'environment'
  | 'environmentFiles'
  | 'steps'
  | 'kind'
  | 'timeoutStopMs'
  | 'killMode'
  | 'overlay'
> & {
  readonly instance?: string
  /**
   * An empty variable can make a flag more permissive: with an empty `IP`, `-p ${IP}:80:80` publishes the port on every
   * address. The unit is then refused, unless the caller only inspects the result and sets this field.
   */
  readonly allowsUnsafeEmptyVariables?: true
}

/**
 * The file in which CoreOS kept the machine's addresses (`machineVariables`). Jangada sets those variables even on a
 * machine without this file.
 */
export const coreosEnvironment = '/etc/environment'

type Specifiers = Resolver['specifier']

function machineSpecifiers(facts: MachineFacts): Specifiers {
  return (letter) => {
    if (letter === 'm') return facts.machineId
    return letter === 'H' ? facts.hostname : undefined
  }
}

/** The `machineVariables` that the unit does not set itself, each with the machine's address. */
function addressVariables(unit: PlannedUnit, facts: MachineFacts): Map<string, string> {
  return new Map(
    machineVariables
      .filter((name) => !unit.environment.some((each) => each.name === name))
      .map((name) => [name, facts.address]),
  )
}

/**
 * Builds the body of the engine's create request for `unit` on the machine that `facts` describes. Expands `%m`, `%H`,
 * variables and environment files. The agent adds its labels and the container's name. Not for templates.
 */
export function containerFor(unit: PlannedUnit, facts: MachineFacts): ExpansionResult {
  assert(unit.kind !== 'template', 'only an instance of a template has a container')
  const missing = new Set<string>()
  const machine = { specifier: machineSpecifiers(facts), budget: wordBudget() }
  const filesBudget = fileBudget()
  const addresses = addressVariables(unit, facts)
  const read = (path: string): FileRead => {
    const text = facts.files.get(path)
    if (text === undefined) missing.add(path)
    if (text === undefined || !filesBudget.spend(text?.length ?? 0)) return { kind: 'later' }
    return absentOrText(path === coreosEnvironment ? addAddresses(text ?? '', addresses) : text)
  }
  const problems: UnitProblem[] = []
  const fromFiles = new Set<string>()
  const variables = readVariables(unit, machine, read, { addresses, problems, fromFiles })
  if (problems.length > 0) return { kind: 'problem', problems }
  // Flags may name files through variables, so all environment files must be read before the flags are parsed.
  if (missing.size > 0) return { kind: 'needs-files', paths: [...missing] }
  const resolver: Resolver = { ...machine, variable: (name) => variables.get(name) ?? '' }
  const result = parseRunLine(unit, resolver, {
    variable: variableLookup(variables, machine.budget),
    read,
  })
  const { preStart, postStart, preStop } = expandHooks(unit, resolver)
  const refusalReason = machine.budget.refusalReason ?? filesBudget.refusalReason
  if (refusalReason !== undefined)
    return { kind: 'problem', problems: problemsOf(unit, [refusalReason]) }
  const sensitive = possiblePasswords(unit, variables, fromFiles)
  const badImages = preStart.flatMap(({ image }) => imageProblems(image))
  if (!result.ok || badImages.length > 0) {
    const reasons = (result.ok ? badImages.map(faultOf) : result.reasons).map((each) => ({
      ...each,
      ...mapTexts(each, (text) => redactValues(text, sensitive)),
    }))
    return { kind: 'problem', problems: problemsOf(unit, reasons) }
  }
  if (missing.size > 0) return { kind: 'needs-files', paths: [...missing] }
  const { container, pullPolicy, secrets, blobMounts, unsafeEmptyVariables } = result.run
  if (unsafeEmptyVariables.length > 0 && unit.allowsUnsafeEmptyVariables !== true) {
    return { kind: 'problem', problems: problemsOf(unit, unsafeEmptyVariables) }
  }
  if (container === undefined) {
    // All values are known by now, so the placeholder character for unknown values must have come from a file.
    return { kind: 'problem', problems: problemsOf(unit, [placeholderReason]) }
  }
  const stop = stopRule(unit, container.StopTimeout && container.StopTimeout * 1000)
  return {
    kind: 'ready',
    container,
    preStart,
    postStart,
    pullPolicy,
    secrets,
    blobMounts,
    flags: result.run.flags ?? [],
    stop: preStop.hooks.length > 0 ? { ...stop, preStop } : stop,
    pulls: pullsBeforeStart(unit, resolver),
    sensitiveValues: sensitive.filter((value) => !container.Image.includes(value)),
  }
}

/** Expands and reads the unit's `docker run` line, at submission and again on the machine. */
function parseRunLine(
  { container, overlay }: Pick<PlannedUnit, 'container' | 'overlay'>,
  resolver: Resolver,
  context: Pick<RunContext, 'variable' | 'read'>,
): RunResult {
  const isPodman = container.flagOrigins !== undefined
  const result = parseDockerRun(expandRunWords(container.words, resolver), { ...context, isPodman })
  if (!result.ok || overlay?.hosts === undefined) return result
  const problem = findProxyLabelProblem(result.run.labels)
  return problem === undefined ? result : { ok: false, reasons: [faultOf(problem)] }
}

/** The durations of the `sleep` commands that run before the container starts, in milliseconds. */
export const sleepsBeforeStart = ({ steps, container }: PlannedUnit): readonly number[] => [
  ...steps.flatMap(({ action }) => (action.kind === 'sleep' ? action.sleepMs : [])),
  ...(container.sleepsMs ?? []),
]

const pullsBeforeStart = (
  unit: PlannedUnit,
  resolver: Resolver,
): Extract<ExpansionResult, { readonly kind: 'ready' }>['pulls'] =>
  unit.steps.flatMap(({ phase, action, ignoreFailure }) =>
    phase === 'start-pre' && action.kind === 'pull'
      ? [{ image: expandValue(action.image, resolver), ignoreFailure }]
      : [],
  )

/**
 * The values that the `docker run` line and the hooks take from environment files and that might be passwords.
 */
function possiblePasswords(
  unit: PlannedUnit,
  variables: ReadonlyMap<string, string>,
  fromFiles: ReadonlySet<string>,
): readonly string[] {
  const hookWords = unit.steps.flatMap(({ action }) =>
    action.kind === 'hook' ? [...action.command, ...action.variables] : [],
  )
  const used = [...unit.container.words, ...hookWords]
    .flat()
    .flatMap((part) => (part.kind === 'variable' && fromFiles.has(part.name) ? part.name : []))
  const values = [...new Set(used)].map((name) => variables.get(name) ?? '')
  return values.filter((value) => !harmlessValue.test(value))
}

/**
 * Matches ports, addresses and paths. These are not redacted, because error messages are useless without them.
 */
const harmlessValue =
  /^(?:\d{0,5}|\d{1,3}(?:\.\d{1,3}){3}(?::\d{1,5})*|\/[\w.@-]{1,255}(?:\/[\w.@-]{1,255})*)$/

/** Returns `/etc/environment` as CoreOS had it: with a value for each variable in `addresses`. */
function addAddresses(text: string, addresses: ReadonlyMap<string, string>): string {
  const missing = [...addresses].filter(
    ([name]) => !new RegExp(`^\\s*${name}=.*\\S`, 'm').test(text),
  )
  const lines = missing.map(([name, address]) => `${name}=${address}\n`)
  return lines.length === 0 ? text : `${text}\n${lines.join('')}`
}

/**
 * Looks up the variable for a flag of the form `-e NAME`. The flag copies the variable's value, so each lookup counts
 * against the size limit of the expanded line (`budget`).
 */
const variableLookup =
  (variables: ReadonlyMap<string, string>, budget: Budget) =>
  (name: string): string | undefined => {
    const value = variables.get(name)
    return value !== undefined && budget.spend(value.length) ? value : undefined
  }

const absentOrText = (text: string | null): FileRead =>
  text === null ? { kind: 'absent' } : { kind: 'text', text }

function readVariables(
  unit: PlannedUnit,
  machine: Pick<Resolver, 'specifier' | 'budget'>,
  read: (path: string) => FileRead,
  {
    addresses,
    problems,
    fromFiles,
  }: {
    readonly addresses: ReadonlyMap<string, string>
    readonly problems: UnitProblem[]
    /** `readVariables` adds the names of variables whose values come from files. */
    readonly fromFiles: Set<string>
  },
): ReadonlyMap<string, string> {
  const variables = new Map(addresses)
  const resolver: Resolver = { ...machine, variable: () => '' }
  for (const { name, value } of unit.environment) variables.set(name, expandValue(value, resolver))
  for (const { path, optional } of unit.environmentFiles) {
    const expandedPath = expandValue(path, resolver)
    const file = read(expandedPath)
    if (file.kind === 'absent' && !optional) {
      problems.push(
        ...problemsOf(unit, [
          `EnvironmentFile=${expandedPath}: the file does not exist on this machine (to allow this, write - before the path)`,
        ]),
      )
    }
    if (file.kind !== 'text') continue
    for (const [name, value] of parseEnvironmentFile(file.text)) {
      variables.set(name, value)
      if (!machineVariables.includes(name)) fromFiles.add(name)
    }
  }
  return variables
}

const problemsOf = (unit: PlannedUnit, reasons: readonly (string | RunFault)[]): UnitProblem[] =>
  reasons.slice(0, problemsMax).map((reason) => ({
    file: unit.container.file,
    ...replaceFlagWithKey(faultOf(reason), unit.container),
    code: 'JGD_UNIT_UNSUPPORTED',
  }))

/**
 * Placeholders for a submitted unit, which has no machine yet. A machine id may be all digits or all letters.
 * A line is checked with both kinds of id: if it were valid with only one kind, it would fail on some machines.
 */
const anyMachineIds = ['0'.repeat(32), 'f'.repeat(32)] as const
const anyHostnames = ['machine', 'another'] as const

export interface SubmitCheck {
  readonly resolver: Resolver
  readonly result: { readonly ok: true; readonly run: RunLine } | { readonly ok: false }
  readonly problems: readonly UnitProblem[]
  /** The volumes whose names depend on the machine, with `%m` or `%H` for that part. */
  readonly perMachineVolumes?: readonly string[]
}

/** Checks the `docker run` line as far as possible before a machine is chosen. */
export function checkAtSubmit(unit: Omit<PlannedUnit, 'steps'>): SubmitCheck {
  let usesMachine = false
  const specifiersOf =
    (machine: 0 | 1): Specifiers =>
    (letter) => {
      if (letter !== 'm' && letter !== 'H') return undefined
      usesMachine = true
      return (letter === 'm' ? anyMachineIds : anyHostnames)[machine]
    }
  const withLetterId = checkFor(unit, specifiersOf(1))
  // Without `%m` and `%H`, every machine gives the same result.
  const withDigitId = usesMachine ? checkFor(unit, specifiersOf(0)) : withLetterId
  if (!withDigitId.result.ok) return withDigitId
  if (!withLetterId.result.ok) return withLetterId
  const { image } = withLetterId.result.run
  const run = {
    ...withLetterId.result.run,
    image: image === withDigitId.result.run.image ? image : undefined,
    needs: needsOnEveryMachine(withLetterId.result.run.needs, withDigitId.result.run.needs),
    hasUnknownSecret:
      withLetterId.result.run.hasUnknownSecret || differInSecrets(withLetterId, withDigitId),
  }
  const perMachineVolumes = (withLetterId.result.run.needs.volumes ?? [])
    .filter((name) => run.needs.volumes?.includes(name) !== true)
    .map((name) => name.replaceAll(anyMachineIds[1], '%m').replaceAll(anyHostnames[1], '%H'))
  return { ...withLetterId, result: { ok: true, run }, perMachineVolumes }
}

/**
 * Removes the volumes and devices whose names depend on the machine. They do not restrict placement, because each
 * machine has its own volume or device.
 */
function needsOnEveryMachine({ volumes, devices, ...needs }: Needs, onOtherMachine: Needs): Needs {
  const commonVolumes = volumes?.filter((name) => onOtherMachine.volumes?.includes(name)) ?? []
  const commonDevices = devices?.filter((path) => onOtherMachine.devices?.includes(path)) ?? []
  return {
    ...needs,
    ...(commonVolumes.length > 0 && { volumes: commonVolumes }),
    ...(commonDevices.length > 0 && { devices: commonDevices }),
  }
}

/** Whether the name of a secret contains the machine's id or host name. */
function differInSecrets(...checks: readonly SubmitCheck[]): boolean {
  const names = checks.map(({ result }) =>
    result.ok ? result.run.secrets.map(({ name }) => name).join() : '',
  )
  return new Set(names).size > 1
}

function checkFor(unit: Omit<PlannedUnit, 'steps'>, specifier: Specifiers): SubmitCheck {
  const budget = wordBudget()
  const fromUnit = new Map<string, string>()
  const values: Resolver = { specifier, budget, variable: () => '' }
  for (const { name, value } of unit.environment) fromUnit.set(name, expandValue(value, values))
  const hasFiles = unit.environmentFiles.length > 0
  const resolver: Resolver = {
    specifier,
    budget,
    variable: (name) => {
      // An environment file may set or replace any variable, and the machine sets `machineVariables`.
      const isUnknown = hasFiles || (machineVariables.includes(name) && !fromUnit.has(name))
      return isUnknown ? undefined : (fromUnit.get(name) ?? '')
    },
  }
  const result = parseRunLine(unit, resolver, {
    variable: variableLookup(fromUnit, budget),
    read: () => ({ kind: 'later' }),
  })
  if (budget.refusalReason !== undefined) {
    const problems = problemsOf({ ...unit, steps: [] }, [budget.refusalReason])
    return { resolver, result: { ok: false }, problems }
  }
  if (result.ok) return { resolver, result, problems: [] }
  return {
    resolver,
    result: { ok: false },
    problems: problemsOf({ ...unit, steps: [] }, result.reasons),
  }
}
