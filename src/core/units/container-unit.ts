/** Parses a unit file as a container unit. If the file is invalid, returns every problem with its file and line. */
import { architectureOfBuiltImage, blobOfImage } from '../../base/units/blobs.ts'
import { noNeeds } from '../../base/units/resources.ts'
import { readExtensionRules, readNeeds } from './sections/preferences.ts'
import { phaseOfKey, readCommandLine, readContainerCommand, readSteps } from './commands.ts'
import type { OwnContainer } from './commands.ts'
import { checkAtSubmit } from './container.ts'
import { Diagnostics } from './syntax/diagnostics.ts'
import { isSystemdKey } from './sections/systemd-keys.ts'
import { explainMissingColumn, instanceSettings, readJobInstance } from './sections/job-instance.ts'
import { keyRefusal } from './sections/keys.ts'
import { withCurrentKeyNames, reasonIgnored } from './sections/ignored-keys.ts'
import { wordBudget } from './syntax/budget.ts'
import { parseUnitName, unitTypeOf } from './names.ts'
import { parseOptions } from './syntax/options.ts'
import { readPlacement } from './sections/placement.ts'
import { knownRegistryOf, type RunLine } from './docker/run.ts'
import {
  checkStartFirst,
  readChoice,
  readGroup,
  readSwitch,
  readOrderScope,
  readStartConditions,
  readUpdateRule,
} from './sections/group.ts'
import { readClusterSocket, readForwardedPorts, readOverlay } from './sections/overlay.ts'
import { readExclusions } from './sections/exclusions.ts'
import { readOtherData } from './other-data.ts'
import { readUntiedPaths, withHostPaths } from './sections/host-paths.ts'
import { failoverFencing, readFencing } from './sections/fencing.ts'
import {
  replaceFlagWithKey,
  hasContainerSection,
  readContainerSection,
  refuseQuadletFiles,
  variablesOf,
} from './sections/quadlet.ts'
import * as service from './sections/service.ts'
import type {
  UnexpandedRunCommand,
  LocatedOption,
  ParsedUnitName,
  ContainerParseResult,
  Step,
  UnitOption,
  ContainerUnitSpec,
} from './types.ts'
import { refuseImpossibleNames } from './sections/impossible-names.ts'
import {
  expandValue,
  formatUnexpanded,
  placeholderReason,
  placeholders,
  unknownValue,
} from './syntax/words.ts'
import type { Resolver } from './syntax/words.ts'
import { readVolumePolicy } from './sections/volume-policy.ts'
import { keyFault, valueFault, flagFault } from './syntax/faults.ts'

export interface ParseOptions {
  /** The file name to use in error messages. Default: the unit's name. */
  readonly file?: string
  /** The unit is being submitted. The checks are stricter than for a unit that is already stored. */
  readonly isNew?: boolean
  /** Accept `$(…)` and backquotes in `docker run` flags as plain text. Jangada never executes them. */
  readonly allowsShellSyntax?: boolean
}

/** Parses the text of a unit file. */
export function parseContainerUnit(
  name: string,
  text: string,
  options: ParseOptions = {},
): ContainerParseResult {
  const parsed = parseOptions(text)
  if (parsed.ok) return parseContainerOptions(name, parsed.options, options)
  const diagnostics = diagnosticsFor(name, options)
  for (const { line, reason } of parsed.problems) diagnostics.add(line, reason, 'JGD_UNIT_SYNTAX')
  return parseWith(diagnostics, name, parsed.options, options)
}

const diagnosticsFor = (
  name: string,
  { file = name, isNew = false, allowsShellSyntax = false }: ParseOptions,
): Diagnostics => new Diagnostics({ file, isNew, allowsShellSyntax })

/**
 * Like `parseContainerUnit`, for a file that is already split into options (section, name, value), as in fleet's API.
 * Options without a line number get line 0.
 */
export const parseContainerOptions = (
  name: string,
  given: readonly (UnitOption & { readonly line?: number })[],
  options: ParseOptions = {},
): ContainerParseResult => parseWith(diagnosticsFor(name, options), name, given, options)

/** `diagnostics` may already contain errors. The file is then refused, but the rest of it is still checked. */
function parseWith(
  diagnostics: Diagnostics,
  nameText: string,
  given: readonly (UnitOption & { readonly line?: number })[],
  { file = nameText }: ParseOptions,
): ContainerParseResult {
  const written = given.map((option): LocatedOption => ({ line: 0, ...option }))
  const parsed = parseUnitName(nameText)
  if (!parsed.ok) diagnostics.add(0, parsed.reason, 'JGD_UNIT_NAME')
  else if (unitTypeOf(nameText) !== 'service') {
    diagnostics.add(0, 'only a service can be a container', 'JGD_UNIT_NAME')
  }
  for (const { section, name, value, line } of written) {
    if (placeholders.test(value)) diagnostics.errorOnSubmit(line, keyFault(name, placeholderReason))
    const refusal = keyRefusal(section, name)
    const ignored = reasonIgnored(section, name)
    if (refusal !== undefined) {
      const refuse = isSystemdKey(section, name) ? diagnostics.needsSystemd : diagnostics.error
      refuse(line, refusal)
    }
    if (ignored !== undefined) diagnostics.warn(line, `${name}= has no effect: ${ignored}`)
  }
  const options = withCurrentKeyNames(written)
  const overlong = firstTooLong(nameText, options)
  if (overlong !== undefined) {
    diagnostics.error(overlong.line, keyFault(overlong.name, wordBudget().reason))
    return { ok: false, problems: diagnostics.problems, warnings: [] }
  }
  refuseQuadletFiles(options, diagnostics.errorOnSubmit)
  refuseImpossibleNames(options, diagnostics.errorOnSubmit)
  const spec = parsed.ok ? readSpec(parsed.name, options, file, diagnostics) : undefined
  const { problems, warnings, firstProblemNeedingSystemd } = diagnostics
  if (spec === undefined || problems.length > 0) {
    return {
      ok: false,
      problems,
      warnings,
      ...(firstProblemNeedingSystemd && { firstProblemNeedingSystemd }),
    }
  }
  return { ok: true, spec, options: written, warnings }
}

/**
 * Finds the first option at which the expanded file would exceed the size limit (`wordBudget`). Specifiers make a file
 * grow: `%n` expands to the unit's name, which may have 256 characters. This check must run before any value is read,
 * because reading a value already expands specifiers such as `%n`.
 */
function firstTooLong(name: string, options: readonly LocatedOption[]): LocatedOption | undefined {
  const budget = wordBudget()
  return options.find(({ value }) => {
    const specifiers = value.includes('%') ? value.split('%').length - 1 : 0
    return !budget.spend(value.length + specifiers * name.length)
  })
}

/** Undefined when the container could not be read. `diagnostics` then contains the reason. */
function readSpec(
  name: ParsedUnitName,
  options: readonly LocatedOption[],
  file: string,
  diagnostics: Diagnostics,
): ContainerUnitSpec | undefined {
  const settings = readSettings(name, options, diagnostics)
  const container = readContainer(name, options, file, diagnostics)
  // If the container could not be read, use an empty command, so that the unit's other commands are still checked.
  const plan = container ?? { words: [], ignoreFailure: false, file, line: 0 }
  const check = checkAtSubmit({ ...settings, container: plan })
  if (container !== undefined) {
    for (const problem of check.problems) diagnostics.add(problem.line, problem, problem.code)
  }
  const run = check.result.ok ? check.result.run : undefined
  if (run !== undefined) reportRunLine(run, { ...settings, container: plan }, options, diagnostics)
  const ownContainer = run === undefined ? { isKnown: false } : { isKnown: true, name: run.name }
  const isTooLong = check.resolver.budget.refusalReason !== undefined
  const steps = isTooLong
    ? []
    : readAllSteps(name, options, check.resolver, ownContainer, diagnostics)
  warnAboutKillMode({ killMode: settings.killMode, steps }, options, diagnostics)
  const untied = readUntiedPaths(options, settings, diagnostics.error)
  const runNeeds =
    run && withHostPaths(run, { ...settings, ...untied, line: plan.line }, options, diagnostics)
  const needs = readNeeds(options, runNeeds ?? noNeeds, diagnostics.error)
  checkStartFirst({ ...settings, needs }, options, diagnostics.error)
  if (container === undefined || run === undefined) return undefined
  const blobs = [...run.blobMounts.map(({ digest }) => digest), blobOfImage(run.image ?? '') ?? []]
  const policy = readVolumePolicy(options, needs, settings.placement.global, diagnostics.error)
  return {
    ...settings,
    ...untied,
    placement: placementOf({ ...settings, ...policy }, run, options),
    runsAs: 'container',
    image: run.image ?? container.words.map(formatUnexpanded).join(' '),
    registries: registriesOf(run, steps, check.resolver, settings.environmentFiles.length > 0),
    stepImages: imagesOf(
      steps.filter(({ ignoreFailure }) => !ignoreFailure),
      { ...check.resolver, specifier: () => unknownValue },
    ),
    project: service.valuesOfKey(options, 'X-Compose', 'Project').at(-1)?.value,
    container,
    pullPolicy: run.pullPolicy,
    containerName: run.name?.includes(unknownValue) === true ? undefined : run.name,
    links: run.links,
    ...(mayPublishPorts(run) && { mayPublishPorts: true }),
    needs,
    forwardedPorts: readForwardedPorts(options, needs, diagnostics),
    ...policy,
    ...(run.volumeLabels && { volumeLabels: run.volumeLabels }),
    ...(run.readOnlyVolumes.length > 0 && { readOnlyVolumes: run.readOnlyVolumes }),
    ...readOtherData({ ...run, perMachineVolumes: check.perMachineVolumes }, untied),
    secrets: [...new Set(run.secrets.map((use) => use.name))],
    blobs: [...new Set(blobs.flat())],
    steps,
  }
}

function warnAboutKillMode(
  { killMode, steps }: Pick<ContainerUnitSpec, 'killMode' | 'steps'>,
  options: readonly LocatedOption[],
  diagnostics: Diagnostics,
): void {
  if (killMode !== 'none' || steps.some(({ phase }) => phase === 'stop')) return
  const line = service.valuesOfKey(options, 'Service', 'KillMode').at(-1)?.line ?? 0
  diagnostics.warn(line, 'KillMode=none has no effect: the container is stopped anyway')
}

/** Adds the rules that depend on the container's image and volumes. */
function placementOf(
  settings: Parameters<typeof failoverFencing>[1],
  run: RunLine,
  options: readonly LocatedOption[],
): ContainerUnitSpec['placement'] {
  const architecture = architectureOfBuiltImage(run.image ?? '') ?? run.architecture
  return {
    ...settings.placement,
    ...failoverFencing(options, settings),
    ...(architecture && { architectures: [architecture] }),
  }
}

const mayPublishPorts = ({ flags }: RunLine): boolean =>
  flags === undefined || flags.includes('publish') || flags.includes('publish-all')

const imagesOf = (steps: ContainerUnitSpec['steps'], resolver: Resolver): string[] =>
  steps.flatMap(({ action }) =>
    'image' in action && action.image
      ? expandValue(action.image, { ...resolver, budget: wordBudget() })
      : [],
  )

function registriesOf(
  run: RunLine,
  steps: ContainerUnitSpec['steps'],
  resolver: Resolver,
  hasEnvironmentFiles: boolean,
): ContainerUnitSpec['registries'] {
  const all = [run.registry, ...imagesOf(steps, resolver).map(knownRegistryOf)]
  // Without such files, an unknown value is the machine's address, and a worker chooses its own address.
  if (hasEnvironmentFiles && all.includes(undefined)) return 'any'
  return all.filter((registry) => registry !== undefined)
}

function readOneOff(
  options: readonly LocatedOption[],
  isGlobalOrJob: boolean,
  report: Diagnostics['error'],
): Pick<ContainerUnitSpec, 'waitsForAttach' | 'autoRemoves'> {
  const waitsForAttach = readSwitch(options, 'WaitForAttach', report)
  if (!readSwitch(options, 'AutoRemove', report)) return { waitsForAttach }
  if (!waitsForAttach || isGlobalOrJob) {
    report(
      options.findLast(({ name }) => name === 'AutoRemove')?.line ?? 0,
      valueFault(
        'AutoRemove',
        'true needs WaitForAttach=true, and the unit cannot be global or a job',
      ),
    )
  }
  return { waitsForAttach, autoRemoves: true }
}

/** Reads everything but the commands. */
function readSettings(
  name: ParsedUnitName,
  options: readonly LocatedOption[],
  diagnostics: Diagnostics,
) {
  const report = diagnostics.error
  const isOneshot = service.readType(options, diagnostics) === 'oneshot'
  const remainsAfterExit = service.readRemainAfterExit(options, report)
  const hasJobMode = options.some(isJobMode) || (isOneshot && !remainsAfterExit)
  readChoice(options, 'RunAs', ['container', 'host'], report)
  const environment = service.readEnvironment(options, name, diagnostics)
  const environmentFiles = service.readEnvironmentFiles(options, name, diagnostics)
  const timeoutStopMs = service.readTimeout(options, 'TimeoutStopSec', report)
  const fleetOptions = options.filter((option) => option.section === 'X-Fleet')
  const rules = readPlacement(fleetOptions, name, report)
  const job = readJobInstance(options, report)
  if (job !== undefined && rules.global) report(0, 'a job cannot be global: remove Global=')
  return {
    ...name,
    description: service.readDescription(options, name),
    restart: service.readRestart(options, report),
    restartDelayMs: service.readRestartDelay(options, report),
    startLimit: service.readStartLimit(options, report),
    timeoutStartMs: service.readTimeout(options, 'TimeoutStartSec', report),
    timeoutCoversPulls: service.valuesOfKey(options, 'Service', 'TimeoutStartSec').length > 0,
    timeoutStopMs,
    killMode: service.readKillMode(options, diagnostics),
    remainsAfterExit,
    dependencies: service.readDependencies(options, name, diagnostics),
    startConditions: readStartConditions(options, name, report),
    update: readUpdateRule(options, report),
    orderScope: readOrderScope(options, report),
    keepsAnonymousVolumes: readSwitch(options, 'KeepAnonymousVolumes', report),
    restartsUnhealthy: readSwitch(options, 'RestartUnhealthy', report),
    ...readOneOff(options, rules.global || job !== undefined, report),
    ...(hasJobMode && { hasJobMode }),
    clusterSocket: readClusterSocket(options, report),
    overlay: readOverlay(options, name, report),
    environment,
    environmentFiles,
    ...(job && instanceSettings(job, environment)),
    placement: {
      ...rules,
      ...readExclusions(options, name, report),
      ...readExtensionRules(options, name, report),
      ...readFencing(options, rules, report),
      ...readGroup(options, name, rules, report),
    },
  }
}

/** Reports the errors and warnings of a successfully parsed `docker run` line. */
function reportRunLine(
  run: RunLine,
  { kind, container: plan, placement }: Pick<ContainerUnitSpec, 'kind' | 'container' | 'placement'>,
  options: readonly LocatedOption[],
  diagnostics: Diagnostics,
): void {
  // In a unit from a Compose file, shell syntax such as `$(…)` is meant as plain text.
  const isFromCompose = options.some(({ section }) => section === 'X-Compose')
  const shellErrors = isFromCompose || diagnostics.allowsShellSyntax ? [] : run.shellSyntaxErrors
  for (const reason of [...run.errorsIfNew, ...shellErrors, ...run.unsafeEmptyVariables]) {
    diagnostics.errorOnSubmit(plan.line, reason)
  }
  for (const warning of run.warnings) {
    const { line, reason } = replaceFlagWithKey(warning, plan)
    diagnostics.warn(line, reason)
  }
  const { links } = run
  const isTogether = placement.machineOf.length > 0 || placement.group !== undefined
  if (links.length > 0 && !isTogether && !placement.global) {
    diagnostics.warn(
      plan.line,
      `the unit waits until ${links.join(' and ')} runs on its machine. To place them together, use Group= or MachineOf=`,
    )
  }
  if (run.hasUnknownSecret && kind !== 'template') {
    const { line, ...fault } = replaceFlagWithKey(flagFault('--secret', unknownSecret), plan)
    diagnostics.error(line, fault)
  }
}

const unknownSecret =
  'the name of a secret cannot depend on the machine, because the cluster checks which units may read it. ' +
  'Write the name without %m, %H and variables of an environment file'

function readContainer(
  name: ParsedUnitName,
  options: readonly LocatedOption[],
  file: string,
  diagnostics: Diagnostics,
): UnexpandedRunCommand | undefined {
  const report = diagnostics.error
  const [start, second] = service.valuesOfKey(options, 'Service', 'ExecStart')
  if (hasContainerSection(options)) {
    if (start === undefined) return readContainerSection(options, name, file, diagnostics)
    report(
      start.line,
      keyFault('ExecStart', 'a unit has either ExecStart= or a [Container] section, not both'),
    )
    return undefined
  }
  if (start === undefined) {
    if (diagnostics.hasSyntaxErrors) return undefined
    const hasStop = service.valuesOfKey(options, 'Service', 'ExecStop').length > 0
    const reportMissing = hasStop ? diagnostics.needsSystemd : report
    reportMissing(
      0,
      'ExecStart= is missing in [Service]: write a "docker run" line, or a [Container] section',
    )
    return undefined
  }
  if (second !== undefined) {
    const reason = 'a container unit can have only one ExecStart='
    diagnostics.needsSystemd(second.line, keyFault('ExecStart', reason))
  }
  const read = readCommandLine(start.value, name)
  const command = read.ok ? readContainerCommand(read.line) : read
  if (!command.ok) diagnostics.needsSystemd(start.line, keyFault('ExecStart', command.reason))
  if (!command.ok || second !== undefined) return undefined
  if (read.ok && read.errorOnSubmit !== undefined) {
    diagnostics.errorOnSubmit(start.line, keyFault('ExecStart', read.errorOnSubmit))
  }
  for (const warning of command.warnings) diagnostics.warn(start.line, `ExecStart=: ${warning}`)
  const { words, ignoreFailure, sleepsMs } = command
  const knownVariables = variablesOf(options)
  const used = words.flat().flatMap((part) => (part.kind === 'variable' ? part.name : []))
  for (const variable of new Set(used)) {
    if (knownVariables?.has(variable) !== false) continue
    const columnAdvice = explainMissingColumn(options, variable)
    const advice =
      columnAdvice === undefined ? 'Set it with Environment=, or write' : `${columnAdvice} Write`
    diagnostics.warn(
      start.line,
      `ExecStart=: \${${variable}} is not set, so it is empty. ${advice} ` +
        `$\${${variable}} to pass it to a shell in the container`,
    )
  }
  return { words, ignoreFailure, file, line: start.line, ...(sleepsMs.length > 0 && { sleepsMs }) }
}

function readAllSteps(
  name: ParsedUnitName,
  options: readonly LocatedOption[],
  resolver: Resolver,
  ownContainer: OwnContainer,
  diagnostics: Diagnostics,
): readonly Step[] {
  const report = diagnostics.error
  const steps: Step[] = []
  for (const [key, phase] of Object.entries(phaseOfKey)) {
    for (const { value, line } of service.valuesOfKey(options, 'Service', key)) {
      const read = readCommandLine(value, name)
      if (!read.ok) {
        diagnostics.needsSystemd(line, keyFault(key, read.reason))
        continue
      }
      if (read.errorOnSubmit !== undefined)
        diagnostics.errorOnSubmit(line, keyFault(key, read.errorOnSubmit))
      const found = readSteps(phase, read.line, resolver, ownContainer)
      const { refusalReason } = resolver.budget
      if (refusalReason !== undefined) {
        report(line, keyFault(key, refusalReason))
        return steps
      }
      if (phase === 'start-post' && found.steps.some(({ action }) => action.kind !== 'hook')) {
        diagnostics.warn(
          line,
          `${key}= has no effect, because it would stop or remove the container that has just started`,
        )
      }
      steps.push(...found.steps)
      for (const reason of found.reasons) diagnostics.needsSystemd(line, keyFault(key, reason))
      for (const warning of found.warnings) diagnostics.warn(line, `${key}=: ${warning}`)
    }
  }
  return steps
}

const isJobMode = ({ section, name, value }: UnitOption): boolean =>
  section === 'X-Compose' && name === 'Mode' && value === 'job'
