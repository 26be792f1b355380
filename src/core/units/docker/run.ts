/**
 * Converts the words after `docker run` to the body of the engine's create request. The result depends only
 * on the words, variables and files. `test/contract/docker-run.rack.test.ts` compares it with the request that
 * Docker 20.10's own command sends.
 */
import type { Architecture } from '../../../base/machines/architecture.ts'
import { registryOfImage } from '../../../base/units/registry-name.ts'
import type { BlobMount } from '../../../base/units/blobs.ts'
import type {
  ContainerSpec,
  EndpointSettings,
  HostConfig,
  VolumeLabels,
} from '../../../base/units/container-spec.ts'
import type { Needs } from '../../../base/units/resources.ts'
import { longFlag, shortFlag } from './flags.ts'
import type { Apply, DockerFlag } from './flag-kinds.ts'
import { newDraft, type Draft, type RunContext } from './draft.ts'
import { addPodmanDefaults, podmanWarnings, translatePodmanValue } from './podman.ts'
import { containerInMode, isUserDefinedNetwork, setMount, toRecord } from './setters.ts'
import { unknownPath, writableDataPathsOf } from '../data-paths.ts'
import { type SecretUse, secretConflicts } from '../secret-uses.ts'
import { isOmittedWord, findEmptyFieldVariable, withoutMarks } from './empty-variables.ts'
import { isReportedDevice } from '../../../base/machines/devices.ts'
import {
  driverVolumesOf,
  isVolumeName,
  localVolumesOf,
  normalizeTarget,
  readOnlyVolumesOf,
  volumeLabelsOf,
  volumesMax,
} from './volumes.ts'
import type { PullPolicy } from '../types.ts'
import { unknownValue } from '../syntax/words.ts'
import { flagFault, type RunFault, faultOf } from '../syntax/faults.ts'

export interface RunLine {
  /** Undefined if a word depends on the machine (`%m`, for example), and no machine has been chosen yet. */
  readonly container: ContainerSpec | undefined
  /** Undefined while the image depends on the machine. */
  readonly image: string | undefined
  /** The image's registry. Undefined while it depends on the machine. */
  readonly registry: string | undefined
  /** The long names of the flags. Undefined if the machine decides where the flags end. */
  readonly flags: readonly string[] | undefined
  /** The value of `--name`. Only the unit's own kill, rm and stop lines use it. */
  readonly name: string | undefined
  readonly pullPolicy: PullPolicy
  /** That of `--platform`. */
  readonly architecture: Architecture | undefined
  /** Covers only the values that are known. A value that depends on the machine reserves nothing. */
  readonly needs: Needs
  /** See `writableDataPathsOf`. A part of a path that depends on the machine is `…`. */
  readonly dataPaths: readonly string[]
  readonly driverVolumes: readonly string[]
  /** Empty if the machine may add mounts that are not known yet. */
  readonly readOnlyVolumes: readonly string[]
  readonly volumeLabels: VolumeLabels | undefined
  /**
   * Errors about parts of the line that would not do what their author intended. These errors apply only to a newly
   * submitted unit.
   */
  readonly errorsIfNew: readonly string[]
  /** Like `errorsIfNew`, for `$(…)` and backquotes in flags. Some submitters mean these as plain text. */
  readonly shellSyntaxErrors: readonly string[]
  /**
   * Messages about empty variables that make a flag give more access than its author intended. If there are any, the
   * container must not start.
   */
  readonly unsafeEmptyVariables: readonly RunFault[]
  readonly warnings: readonly RunFault[]
  /** The other containers that this container links to, or shares volumes or a namespace with, by their `--name`. */
  readonly links: readonly string[]
  /** The uses of secrets, except those whose name is not known yet (see `hasUnknownSecret`). */
  readonly secrets: readonly SecretUse[]
  readonly blobMounts: readonly BlobMount[]
  /** As `KEY=VALUE`, with `unknownValue` for a part that depends on the machine. */
  readonly labels: readonly string[]
  /** The name of a secret depends on the machine, or on the instance of a template. */
  readonly hasUnknownSecret: boolean
}

export type RunResult =
  | { readonly ok: true; readonly run: RunLine }
  | { readonly ok: false; readonly reasons: readonly RunFault[] }

/**
 * Reads `words`. A word that contains `unknownValue` depends on the machine, so it cannot be fully checked. If that
 * word could be either a flag or the image, checking stops there. Empty variables appear in `words` as marks
 * (`empty-variables.ts`).
 */
export function parseDockerRun(words: readonly string[], context: RunContext): RunResult {
  const reader = new FlagReader(words, context)
  const rest = reader.readFlags()
  const { draft } = reader
  if (reader.reasons.length > 0) {
    const image = rest?.[0]
    const imageReasons = rest === undefined ? [] : imageProblems(image)
    const flagReasons = [...reader.errorsIfNew, ...reader.unsafeEmptyVariables, ...reader.reasons]
    const reasons = [...flagReasons, ...imageReasons, ...conflicts(draft)].map(faultOf)
    return { ok: false, reasons }
  }
  if (context.isPodman === true) {
    addPodmanDefaults(draft)
    reader.warnings.push(...podmanWarnings(draft))
  }
  const partial: RunLine = {
    container: undefined,
    image: undefined,
    registry: rest?.[0] === undefined ? undefined : knownRegistryOf(withoutMarks(rest[0])),
    flags: rest && [...reader.flags],
    name: draft.name,
    pullPolicy: draft.pullPolicy,
    architecture: draft.architecture,
    needs: needsOf(draft),
    dataPaths: writableDataPathsOf(draft.hostConfig),
    driverVolumes: driverVolumesOf(draft.hostConfig),
    volumeLabels: volumeLabelsOf(draft.hostConfig),
    readOnlyVolumes:
      rest === undefined || reader.isIncomplete ? [] : readOnlyVolumesOf(draft.hostConfig),
    errorsIfNew: reader.errorsIfNew,
    shellSyntaxErrors: shellInFlags(reader.values, rest?.[0]),
    unsafeEmptyVariables: reader.unsafeEmptyVariables,
    links: linkedContainers(draft.hostConfig),
    secrets: draft.secrets,
    blobMounts: draft.blobMounts,
    labels: [...draft.labelsFromFiles, ...draft.labels],
    hasUnknownSecret: reader.hasUnknownSecret,
    warnings: [
      ...reader.warnings,
      ...warningsOf(draft),
      ...shellInCommand(rest?.slice(1) ?? []).map(faultOf),
    ],
  }
  if (rest === undefined) return { ok: true, run: partial }
  const [image, ...command] = rest.map(withoutMarks)
  const refusal = imageProblems(image)
  if (refusal.length > 0)
    return {
      ok: false,
      reasons: [...partial.errorsIfNew, ...partial.shellSyntaxErrors, ...refusal].map(faultOf),
    }
  if (image === undefined || image.includes(unknownValue)) return { ok: true, run: partial }
  if (reader.isIncomplete) return { ok: true, run: { ...partial, image } }
  const reasons = conflicts(draft)
  if (reasons.length > 0) return { ok: false, reasons }
  const isIncomplete = command.some((word) => word.includes(unknownValue))
  const container = isIncomplete ? undefined : toContainerSpec(draft, image, command)
  return { ok: true, run: { ...partial, image, container } }
}

/** The data that the words after `docker run` mount. Ignores their mistakes. */
export function mountsOf(words: readonly string[]): HostConfig {
  const reader = new FlagReader(words, { variable: () => '', read: () => ({ kind: 'later' }) })
  reader.readFlags()
  return reader.draft.hostConfig
}

/** The values of the flags, except scripts, and the words after the image. Ignores mistakes. */
export function splitRunWords(words: readonly string[]) {
  const reader = new FlagReader(words, { variable: () => '', read: () => ({ kind: 'later' }) })
  const command = reader.readFlags()?.slice(1) ?? []
  return { values: reader.values, command }
}

/** Undefined if a value that depends on the machine can change the registry. In `redis:${TAG}`, the value is a tag. */
export function knownRegistryOf(image: string): string | undefined {
  const registry = registryOfImage(image)
  const [start = ''] = image.split(/[/:]/, 1)
  return `${start}${registry}`.includes(unknownValue) ? undefined : registry
}

const linkedContainers = ({
  Links = [],
  VolumesFrom = [],
  NetworkMode,
  PidMode,
  IpcMode,
}: Draft['hostConfig']): string[] => [
  ...[...Links, ...VolumesFrom].map((link) => link.replace(/:.*$/s, '')),
  ...[NetworkMode, PidMode, IpcMode].flatMap((mode) => containerInMode(mode) ?? []),
]

/** An image that depends on the machine is not refused. */
export function imageProblems(image: string | undefined): readonly string[] {
  if (image === undefined) return ['the image is missing']
  if (image.includes(unknownValue) || isImageReference(image)) return []
  return [`${JSON.stringify(image)} is not a valid image name`]
}

/** Reads flags as Docker's command does: up to the first word that is not a flag. */
class FlagReader {
  readonly draft: Draft = newDraft()
  readonly flags = new Set<string>()
  readonly reasons: RunFault[] = []
  readonly errorsIfNew: string[] = []
  readonly unsafeEmptyVariables: RunFault[] = []
  readonly warnings: RunFault[] = []
  /**
   * The flag values, each with the text that represents it in messages. Excludes values that are interpreted by a
   * shell in the container.
   */
  readonly values: { readonly flag: string; readonly value: string; readonly text: string }[] = []
  /** A value depends on the machine, so the draft is incomplete. */
  isIncomplete = false
  /** The name of a secret depends on the machine, or on the instance of a template. */
  hasUnknownSecret = false
  readonly #words: readonly string[]
  readonly #context: RunContext
  /** The variables that `unsafeEmptyVariables` already names. */
  readonly #namedVariables = new Set<string>()
  #at = 0

  constructor(words: readonly string[], context: RunContext) {
    this.#words = words
    this.#context = context
  }

  /** Returns the image and the words after it. Undefined when the image cannot be distinguished from flags yet. */
  readFlags(): readonly string[] | undefined {
    const rest = this.#readKnownFlags()
    // The words that were not read may mount anything. But the last word, or one like `${REGISTRY}/app`, is the image.
    const [word = '', next] = this.#wordsFrom(this.#at)
    if (rest === undefined && next !== undefined && !/^[^-].*[/:]/.test(word))
      this.#addBinds([`${unknownPath}:/`])
    return rest
  }

  #addBinds(binds: readonly string[]): void {
    const { hostConfig } = this.draft
    if (binds.length > 0) hostConfig.Binds = [...(hostConfig.Binds ?? []), ...binds]
  }

  #readKnownFlags(): readonly string[] | undefined {
    for (; this.#at < this.#words.length; this.#at += 1) {
      const word = this.#words[this.#at] as string
      if (isOmittedWord(word)) continue
      if (word === '--') return this.#wordsFrom(this.#at + 1)
      if (!word.startsWith('-') || word === '-') {
        return word.startsWith(unknownValue) ? undefined : this.#wordsFrom(this.#at)
      }
      const isLong = word.startsWith('--') || this.#isOldLong(word)
      const isKnown = isLong ? this.#readLong(word.replace(/^--?/, '')) : this.#readShort(word)
      if (!isKnown) return undefined
    }
    return []
  }

  #wordsFrom(at: number): readonly string[] {
    return this.#words.slice(at).filter((word) => !isOmittedWord(word))
  }

  /**
   * Whether `word` is a long flag with a single dash, a form that Docker accepted until 1.0.
   * - Returns true for a word like `-rm`. It is an error in today's Docker, so it can only mean `--rm`.
   * - Returns false for a word like `-link`, and adds an error to `errorsIfNew`. Today's Docker reads `-link db:db` as
   *   the label `-l ink`, followed by the image `db:db`.
   */
  #isOldLong(word: string): boolean {
    const name = word.slice(1).replace(/=.*$/s, '')
    const letters = [...name].map(shortFlag)
    const areShortFlags = letters.every((flag) => flag !== undefined)
    if (name.length < 2 || longFlag(name) === undefined || areShortFlags) return false
    const isError = letters.findIndex((flag) => flag === undefined) < firstWithValue(letters)
    if (isError) this.warnings.push(flagFault(`-${name}`, `this is the old form of --${name}`))
    else
      this.errorsIfNew.push(
        `-${name}: write --${name}, because Docker reads one dash as -${name[0]} and a value`,
      )
    return isError
  }

  /** Reads a long flag, given without its dashes. Returns false when the remaining words cannot be parsed. */
  #readLong(body: string): boolean {
    const equals = body.indexOf('=')
    const name = equals < 0 ? body : body.slice(0, equals)
    if (name.includes(unknownValue)) return false
    const flag = longFlag(name)
    if (flag === undefined) {
      this.reasons.push(flagFault(`--${name}`, 'Docker 20.10 does not have this flag'))
      return false
    }
    const given = equals < 0 ? undefined : body.slice(equals + 1)
    return this.#applyFlag(flag, `--${name}`, given)
  }

  /** Reads `-it`, `-p 80:80`, `-p80:80` and `-p=80:80`. */
  #readShort(word: string): boolean {
    for (let at = 1; at < word.length; at += 1) {
      // Only empty variables follow.
      if (withoutMarks(word.slice(at)) === '') return true
      const letter = word[at] as string
      if (letter === unknownValue) return false
      const flag = shortFlag(letter)
      if (flag === undefined) {
        this.reasons.push(flagFault(`-${letter}`, 'Docker 20.10 does not have this flag'))
        return false
      }
      const rest = word.slice(at + 1)
      if (rest.startsWith('=')) return this.#applyFlag(flag, `-${letter}`, rest.slice(1))
      if (flag.takes === 'value') {
        return this.#applyFlag(flag, `-${letter}`, withoutMarks(rest) === '' ? undefined : rest)
      }
      this.#applyFlag(flag, `-${letter}`, undefined)
    }
    return true
  }

  #applyFlag(flag: DockerFlag, written: string, given: string | undefined): boolean {
    this.flags.add(flag.name)
    let value = given ?? 'true'
    if (given === undefined && flag.takes === 'value') {
      this.#at += 1
      const next = this.#words[this.#at]
      if (next === undefined) {
        this.reasons.push(flagFault(written, 'a value is missing'))
        return false
      }
      value = next
    }
    if (flag.handling.kind === 'refused') {
      this.reasons.push(flagFault(written, flag.handling.reason, value))
      return true
    }
    const isChecked = restrictingFlags.has(flag.name) || isOmittedWord(value)
    const missing = isChecked ? findEmptyFieldVariable(value) : undefined
    if (missing !== undefined && !this.#namedVariables.has(missing)) {
      this.#namedVariables.add(missing)
      this.unsafeEmptyVariables.push(
        flagFault(
          written,
          `\${${missing}} is empty, so the flag would give more access than intended: ` +
            'set the variable with Environment= or EnvironmentFile=, or write the value',
        ),
      )
    }
    value = isOmittedWord(value) ? '' : withoutMarks(value)
    // Hide the value of an environment variable in messages, because it may be a password.
    const text = flag.name === 'env' ? value.replace(/=.*$/s, '=…') : value
    const isScript =
      flag.name === 'health-cmd' || (flag.name === 'entrypoint' && value.startsWith('['))
    if (!isScript) this.values.push({ flag: flag.name, value, text: `${written}: ${text}` })
    const isUnknown = value.includes(unknownValue)
    if (isUnknown) this.isIncomplete = true
    if (isUnknown && flag.name === 'secret') this.hasUnknownSecret = true
    // Keep the name even if it has a placeholder. It is compared with the names in the unit's kill, rm and stop
    // lines, which contain the same placeholder.
    if (isUnknown && flag.name === 'name') this.draft.name = value
    if (isUnknown && flag.name === 'label') this.draft.labels.push(value)
    if (isUnknown) this.#addBinds(unknownBindsOf(flag.name, value))
    if (isUnknown) return true
    for (const refusal of this.#apply(flag.name, flag.handling.apply, value))
      this.reasons.push(flagFault(written, refusal, value))
    return true
  }

  /** Returns the reasons for refusing the value. */
  #apply(name: string, apply: Apply, value: string): readonly string[] {
    const isPodman = this.#context.isPodman === true
    const values = isPodman ? translatePodmanValue(name, value, this.draft, this.#context) : [value]
    if (typeof values === 'string') return [values]
    return values.flatMap((each) => apply(this.draft, each, this.#context) ?? [])
  }
}

/**
 * Converts a value of `--volume` or `--mount` that depends on the machine to an entry of `Binds`, with `…` for each
 * unknown part. A source that is not known counts as a host path, and any other unknown field as absent.
 */
function unknownBindsOf(flag: string, value: string): readonly string[] {
  const text = value.replaceAll(unknownValue, '…')
  if (flag === 'volume') return [text.replace(/^(?!\/)([^:]*…)/, '/$1')]
  if (flag !== 'mount') return []
  const draft = newDraft()
  const fields = text.split(',').flatMap((field) => {
    if (!field.includes('…')) return field
    return /^(?:source|src)=/.test(field) ? field.replace('=…', '=/…') : []
  })
  // A variable in place of a whole field may be the source.
  const source = /(?:^|,)[^=,…]*…/.test(text) ? [`source=${unknownPath}`] : []
  if (setMount(draft, ['target=/…', ...source, ...fields].join()) !== undefined)
    return [`${unknownPath}:/`]
  const mount = draft.hostConfig.Mounts?.[0]
  if (mount?.Source === undefined) return []
  if (mount.Type !== 'bind' && localVolumesOf(draft.hostConfig).length === 0) return []
  return unknownBindsOf('volume', `${mount.Source}:/:${mount.ReadOnly === true ? 'ro' : 'rw'}`)
}

/**
 * Flags that restrict access to or from a container. Each of them allows more if a part of its value is missing.
 * `--pid` and `--userns` are not here because their only value is `host`.
 * `--cpuset-cpus` is not here because it gives no access. Checking these three would gain nothing, and could keep
 * stored units from starting.
 */
const restrictingFlags: ReadonlySet<string> = new Set([
  'publish',
  'volume',
  'mount',
  'device',
  'network',
  'user',
  'runtime',
  'ipc',
  'cgroupns',
  'cap-drop',
  'security-opt',
  'memory',
  'cpus',
  'pids-limit',
])

/** The index of the first flag that takes a value. The remaining letters of the word are that flag's value. */
function firstWithValue(letters: readonly (DockerFlag | undefined)[]): number {
  const at = letters.findIndex((flag) => flag?.takes === 'value')
  return at < 0 ? letters.length : at
}

/** The word has an unpaired backquote. A shell would have joined the words between the two backquotes. */
const hasUnpairedBackquote = (word: string): boolean => word.split('`').length % 2 === 0

/**
 * Whether the word contains a command substitution. Backquotes directly inside parentheses are ignored, because some
 * programs use them as quotes, as in Traefik's labels: "Host(`example.com`)".
 */
function hasCommandSubstitution(word: string): boolean {
  const from = word.indexOf('(`')
  const to = word.lastIndexOf('`)')
  const hasQuotedPart = from >= 0 && to > from + 1 && word[from - 1] !== '$'
  const rest = hasQuotedPart ? word.slice(0, from) + word.slice(to + 2) : word
  return hasUnpairedBackquote(rest) || /`.+`|\$\(/.test(rest)
}

function shellInFlags(values: FlagReader['values'], image = ''): string[] {
  const flag = values.find(({ value }) => hasCommandSubstitution(value))
  if (flag === undefined && !hasCommandSubstitution(image)) return []
  const found = flag?.text ?? withoutMarks(image)
  return [
    `${found}: only a shell replaces \`…\` and $(…) by the output of a command, and this line does not run in a shell: ` +
      'write the value, or set it with EnvironmentFile=',
  ]
}

/**
 * Finds shell operators among the arguments. systemd passes them to the program unchanged, which the author
 * hardly ever intends.
 */
function shellInCommand(command: readonly string[]): string[] {
  const found = command.find(
    (word) =>
      /^(?:&|\||&&|\|\||[12]?>&[12]|[12&]?>>?|[12&]?>>?\/.+)$/.test(word) ||
      hasUnpairedBackquote(word),
  )
  if (found === undefined) return []
  return [
    `${found}: this line does not run in a shell, so the program in the container gets this text as an argument`,
  ]
}

const namePart = '[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*'
const domainPart = '(?:[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?)'
const domain = `(?:${domainPart}(?:\\.${domainPart})+(?::\\d+)?|${domainPart}:\\d+|localhost)`
const reference = new RegExp(
  `^(?:${domain}/)?${namePart}(?:/${namePart})*(?::\\w[\\w.-]{0,127})?(?:@[a-zA-Z0-9+._-]+:[0-9a-fA-F]{32,})?$`,
)
/** No useful image reference is this long. The limit also bounds the run time of the regular expression above. */
const referenceCharactersMax = 512

export const isImageReference = (text: string): boolean =>
  text.length <= referenceCharactersMax && (reference.test(text) || /^[0-9a-f]{64}$/.test(text))

/** The engine refuses the options of log files for these drivers. A plugin may have such options. */
const logDriversWithoutFiles = new Set([
  'awslogs',
  'fluentd',
  'gcplogs',
  'gelf',
  'journald',
  'splunk',
  'syslog',
])
const logFileOption = /^(?:max-size|max-file|compress)=/

/** Finds conflicts between several flags. */
function conflicts(draft: Draft): RunFault[] {
  const reasons: (string | RunFault)[] = []
  if (draft.noHealthcheck && Object.values(draft.health).some((value) => value !== 0)) {
    reasons.push('--no-healthcheck contradicts the --health flags')
  }
  if (draft.logDriver === 'none' && draft.logOptions.length > 0) {
    reasons.push(flagFault('--log-opt', 'the log driver "none" has no options'))
  }
  if (logDriversWithoutFiles.has(draft.logDriver)) {
    for (const option of draft.logOptions.filter((each) => logFileOption.test(each))) {
      const reason = `${option} applies only to the log drivers json-file and local, not to ${draft.logDriver}`
      reasons.push(flagFault('--log-opt', reason))
    }
  }
  const network = draft.networks[0]
  const wantsNetwork =
    draft.aliases.length > 0 ||
    Object.keys(draft.address).length > 0 ||
    Object.keys(network?.address ?? {}).length > 0 ||
    (network?.aliases.length ?? 0) > 0
  if (wantsNetwork && !isUserDefinedNetwork(network?.name ?? 'default')) {
    reasons.push('aliases and addresses need --network with a network that you have created')
  }
  if (draft.aliases.length > 0 && (network?.aliases.length ?? 0) > 0) {
    reasons.push('--network-alias contradicts the alias in --network')
  }
  if (draft.hostConfig.Links !== undefined && network !== undefined && network.name !== 'bridge') {
    reasons.push('--link works only on the default network; on other networks, use container names')
  }
  if (containerInMode(network?.name) !== undefined && Object.keys(draft.portBindings).length > 0) {
    reasons.push(
      flagFault('--publish', 'publish the port in the unit whose network this container uses'),
    )
  }
  reasons.push(...secretConflicts(draft.secrets))
  const volumes = localVolumesOf(draft.hostConfig)
  if (volumes.length > volumesMax)
    reasons.push(`a unit can have at most ${volumesMax} named volumes`)
  const bad = volumes.find((name) => !isVolumeName(name))
  if (bad !== undefined) reasons.push(`${bad} is not a valid volume name`)
  if (
    draft.hostConfig.NanoCpus !== undefined &&
    (draft.hostConfig.CpuPeriod ?? draft.hostConfig.CpuQuota ?? 0)
  ) {
    reasons.push('--cpus contradicts --cpu-period and --cpu-quota')
  }
  return reasons.map(faultOf)
}

function toContainerSpec(draft: Draft, image: string, command: readonly string[]): ContainerSpec {
  const { config, health, logDriver, logOptions } = draft
  const environment = lastOfEachName([...draft.environmentFromFiles, ...draft.environment])
  const labels = [...draft.labelsFromFiles, ...draft.labels]
  const hasHealth = Object.values(health).some((value) => value !== 0)
  const endpoints = endpointsOf(draft)
  const { exposedPorts, portBindings, anonymousVolumes } = draft
  const hostConfig = {
    ...draft.hostConfig,
    ...recordOf('Sysctls', draft.sysctls),
    ...recordOf('StorageOpt', draft.storageOptions),
    ...recordOf('Tmpfs', draft.tmpfs),
    ...(Object.keys(portBindings).length === 0 ? {} : { PortBindings: portBindings }),
    ...(logDriver === '' && logOptions.length === 0
      ? {}
      : { LogConfig: { Type: logDriver, Config: toRecord(logOptions) } }),
  }
  return {
    Image: image,
    ...config,
    ...(Object.keys(exposedPorts).length === 0 ? {} : { ExposedPorts: exposedPorts }),
    ...recordOf(
      'Volumes',
      anonymousVolumes.map((path) => [path, {}]),
    ),
    ...(command.length === 0 ? {} : { Cmd: command }),
    ...(environment.length === 0 ? {} : { Env: environment }),
    ...(labels.length === 0 ? {} : { Labels: toRecord(labels) }),
    ...(draft.noHealthcheck ? { Healthcheck: { Test: ['NONE'] } } : {}),
    ...(hasHealth && !draft.noHealthcheck ? { Healthcheck: health } : {}),
    ...(Object.keys(hostConfig).length === 0 ? {} : { HostConfig: hostConfig }),
    ...(endpoints === undefined ? {} : { NetworkingConfig: { EndpointsConfig: endpoints } }),
  }
}

/** Returns `{ [field]: … }`, or an empty object if there are no entries. For a repeated key, the last value wins. */
const recordOf = <K extends string, V>(
  field: K,
  entries: readonly (readonly [string, V])[],
): Partial<Record<K, Readonly<Record<string, V>>>> =>
  entries.length === 0
    ? {}
    : ({ [field]: Object.fromEntries(entries) } as Record<K, Readonly<Record<string, V>>>)

/** The engine publishes ports only for a container that has its own network. */
const canPublishPorts = ({ NetworkMode }: Draft['hostConfig']): boolean =>
  NetworkMode !== 'host' && NetworkMode !== 'none'

function warningsOf({ hostConfig, portBindings }: Draft): readonly RunFault[] {
  const [port] = Object.keys(portBindings)
  const warnings: RunFault[] = []
  if (port !== undefined && !canPublishPorts(hostConfig))
    warnings.push(
      flagFault('--publish', `no port is published with --network ${hostConfig.NetworkMode}`),
    )
  if (hostConfig.VolumeDriver && hostConfig.Mounts?.some(({ Type }) => Type === 'volume'))
    warnings.push(
      flagFault('--volume-driver', 'this has no effect on --mount. Write volume-driver= there'),
    )
  if (hostConfig.VolumesFrom !== undefined) {
    warnings.push(
      flagFault(
        '--volumes-from',
        'the other container must keep running, and its volumes without a name start empty when it restarts. To keep data, name the volume there: --volume NAME:/path',
      ),
    )
  }
  return warnings
}

/** The engine's default of `--cpu-period`, in microseconds. */
const defaultCpuPeriod = 100_000

/**
 * The resources that the scheduler reserves for the container. For memory, the soft limit (`--memory-reservation`)
 * takes precedence over `--memory`, because the soft limit states how much memory the container needs.
 */
function needsOf({ hostConfig, portBindings }: Draft): Needs {
  const quota = Math.max(0, hostConfig.CpuQuota ?? 0)
  const period =
    hostConfig.CpuPeriod === undefined || hostConfig.CpuPeriod === 0
      ? defaultCpuPeriod
      : hostConfig.CpuPeriod
  const ports = Object.entries(canPublishPorts(hostConfig) ? portBindings : {}).flatMap(
    ([containerPort, bindings]) =>
      bindings.flatMap(({ HostIp: ip, HostPort: port }) =>
        // For a range of ports, the engine takes any free port, so none is reserved.
        /^\d+$/.test(port) && port !== '0'
          ? { port: `${port}/${containerPort.split('/')[1] ?? 'tcp'}`, ip }
          : [],
      ),
  )
  const volumes = localVolumesOf(hostConfig)
  const devices = neededDevicesOf(hostConfig)
  return {
    memoryBytes: hostConfig.MemoryReservation || hostConfig.Memory || 0,
    nanoCpus: hostConfig.NanoCpus ?? Math.round((quota / period) * 1e9),
    ports,
    ...(volumes.length === 0 ? {} : { volumes }),
    ...(devices.length === 0 ? {} : { devices }),
  }
}

/** Keeps the last value of each variable. With duplicates, a program might use either value. */
function lastOfEachName(variables: readonly string[]): readonly string[] {
  const byName = new Map<string, string>()
  for (const variable of variables) byName.set(variable.replace(/=.*$/s, ''), variable)
  return [...byName.values()]
}

/** `--network-alias`, `--ip` and `--ip6` apply to the first network. */
function endpointsOf(draft: Draft): Readonly<Record<string, EndpointSettings>> | undefined {
  const endpoints = draft.networks.map((network, at): [string, EndpointSettings] => {
    const aliases = [...network.aliases, ...(at === 0 ? draft.aliases : [])]
    const address = { ...network.address, ...(at === 0 && draft.address) }
    const { driverOptions } = network
    const settings = {
      ...(aliases.length > 0 && { Aliases: aliases }),
      ...(Object.keys(driverOptions).length > 0 && { DriverOpts: driverOptions }),
      ...(Object.keys(address).length > 0 && { IPAMConfig: address }),
    }
    return [network.name, settings]
  })
  // `NetworkMode` already names the first network.
  const isNeeded = endpoints.some(([, settings], at) => at > 0 || Object.keys(settings).length > 0)
  return isNeeded ? Object.fromEntries(endpoints) : undefined
}

/** The devices that restrict the unit's placement: sorted, without duplicates. Leaves out the paths that machines do not report. */
function neededDevicesOf({ Devices = [] }: HostConfig): string[] {
  const paths = Devices.map(({ PathOnHost }) => normalizeTarget(PathOnHost))
  return [...new Set(paths.filter(isReportedDevice))].toSorted()
}
