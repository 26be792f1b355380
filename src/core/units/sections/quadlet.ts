/**
 * The `[Container]` section, which replaces a `docker run` line. Its keys are those of Podman Quadlet
 * (podman-systemd.unit(5), Podman 5). Each key is translated to a `docker run` flag, so that the section goes through
 * the same checks as a `docker run` line. Specifiers and variables are expanded as in an `ExecStart=` line, because
 * Quadlet turns the section into that line. Where Podman's defaults differ from Docker's, Podman's apply.
 */
import { explainMissingColumn, instanceVariables, readJobInstance } from './job-instance.ts'
import { machineVariables } from '../../../base/units/machine-variables.ts'
import { readBoolean } from './placement.ts'
import type { Diagnostics, Report } from '../syntax/diagnostics.ts'
import { valuesOfKey } from './service.ts'
import type {
  UnexpandedRunCommand,
  FlagOrigin,
  LocatedOption,
  ParsedUnitName,
  ValuePart,
  UnexpandedText,
} from '../types.ts'
import { formatUnexpanded, splitWords, parseUnexpanded } from '../syntax/words.ts'

type Rule =
  /** `--flag=VALUE` for each value. */
  | { readonly kind: 'values'; readonly flag: string; readonly prefix?: string }
  /** Like `values`, but only the last value is used. */
  | { readonly kind: 'last'; readonly flag: string; readonly prefix?: string }
  /** `--flag=WORD` for each word of each value. */
  | { readonly kind: 'words'; readonly flag: string }
  /** If the value is true, emits `--flag=GIVEN`. `given` defaults to `true`. */
  | { readonly kind: 'switch'; readonly flag: string; readonly given?: string }
  /** Handled by `readContainerSection` itself. */
  | { readonly kind: 'own'; readonly flag?: string }

const values = (flag: string): Rule => ({ kind: 'values', flag })
const lastValueAs = (flag: string, prefix = ''): Rule => ({ kind: 'last', flag, prefix })
const words = (flag: string): Rule => ({ kind: 'words', flag })
const toggle = (flag: string): Rule => ({ kind: 'switch', flag })
const security = (prefix: string): Rule => lastValueAs('security-opt', prefix)

const rules: Readonly<Record<string, Rule>> = {
  Image: { kind: 'own' },
  Exec: { kind: 'own' },
  Entrypoint: { kind: 'own', flag: 'entrypoint' },
  PodmanArgs: { kind: 'own' },
  User: { kind: 'own', flag: 'user' },
  Group: { kind: 'own', flag: 'user' },
  AddCapability: words('cap-add'),
  AddDevice: words('device'),
  AddHost: values('add-host'),
  AppArmor: security('apparmor='),
  ContainerName: lastValueAs('name'),
  Cpus: lastValueAs('cpus'),
  DNS: values('dns'),
  DNSOption: values('dns-option'),
  DNSSearch: values('dns-search'),
  DropCapability: words('cap-drop'),
  Environment: words('env'),
  EnvironmentFile: values('env-file'),
  ExposeHostPort: values('expose'),
  GroupAdd: values('group-add'),
  HealthCmd: lastValueAs('health-cmd'),
  HealthInterval: lastValueAs('health-interval'),
  HealthRetries: lastValueAs('health-retries'),
  HealthStartPeriod: lastValueAs('health-start-period'),
  HealthTimeout: lastValueAs('health-timeout'),
  HostName: lastValueAs('hostname'),
  IP: lastValueAs('ip'),
  IP6: lastValueAs('ip6'),
  Label: words('label'),
  LogDriver: lastValueAs('log-driver'),
  LogOpt: values('log-opt'),
  Memory: lastValueAs('memory'),
  Mount: values('mount'),
  Network: values('network'),
  NetworkAlias: values('network-alias'),
  NoNewPrivileges: { kind: 'switch', flag: 'security-opt', given: 'no-new-privileges' },
  PidsLimit: lastValueAs('pids-limit'),
  PublishPort: values('publish'),
  Pull: lastValueAs('pull'),
  ReadOnly: { kind: 'own', flag: 'read-only' },
  RunInit: toggle('init'),
  SeccompProfile: security('seccomp='),
  Secret: values('secret'),
  SecurityLabelDisable: { kind: 'switch', flag: 'security-opt', given: 'label=disable' },
  SecurityLabelFileType: security('label=filetype:'),
  SecurityLabelLevel: security('label=level:'),
  SecurityLabelType: security('label=type:'),
  ShmSize: lastValueAs('shm-size'),
  StopSignal: lastValueAs('stop-signal'),
  StopTimeout: lastValueAs('stop-timeout'),
  Sysctl: words('sysctl'),
  Tmpfs: { kind: 'own', flag: 'tmpfs' },
  Ulimit: values('ulimit'),
  UserNS: lastValueAs('userns'),
  Volume: values('volume'),
  WorkingDir: lastValueAs('workdir'),
}

export const containerKeys: readonly string[] = Object.keys(rules)

/** Advice for Quadlet's keys that are not supported. */
export const containerKeyAdvice: Readonly<Record<string, string>> = {
  'Container.Annotation': 'the container engine has no annotations; use Label=',
  'Container.AutoUpdate':
    'specify the image with a tag or digest, and submit a new version with --replace',
  'Container.EnvironmentHost': 'write each variable: Environment=NAME=value',
  'Container.Notify': 'a unit counts as started as soon as its container runs',
  'Container.Pod': 'use MachineOf= in [X-Fleet] to share a machine',
  'Container.ReadOnlyTmpfs':
    'with ReadOnly=true, /run, /tmp and /var/tmp are writable; to make them read-only, use PodmanArgs=--read-only',
  'Container.Rootfs': 'a container is created from an image',
  'Container.Timezone': 'write Environment=TZ=Europe/Paris',
}

/**
 * The keys whose value may name another Quadlet file, recognized by its suffix. Podman creates the object
 * that the file describes and names it `systemd-NAME`. Jangada creates no such object and would mistake the file's
 * name for the object's name.
 */
const quadletFiles: Readonly<Record<string, { readonly what: string; readonly name: RegExp }>> = {
  Image: { what: 'image', name: /^([^/:]+)\.(?:image|build)$/ },
  Mount: {
    what: 'volume or image',
    name: /(?:^|,)(?:source|src)=([^,/]+)\.(?:volume|image)(?:,|$)/,
  },
  Network: { what: 'network', name: /^([^:]+)\.(?:network|container)(?::|$)/ },
  Volume: { what: 'volume', name: /^([^:/]+)\.volume(?::|$)/ },
}

/**
 * With `podman run --read-only`, Podman mounts a writable tmpfs on these paths (`--read-only-tmpfs`), unless something
 * else is mounted there.
 */
const writablePaths = ['/run', '/tmp', '/var/tmp']
const mountKeys = ['Volume', 'Mount', 'Tmpfs', 'PodmanArgs']

/**
 * Adds Podman's defaults: programs may run on a tmpfs, and every user may write to it. Docker's defaults are
 * `noexec` and the mode of the directory in the image.
 */
function podmanTmpfs(value: string): string {
  const [path = '', ...rest] = value.split(':')
  const given = rest.join(':').split(',')
  const options = given.filter((option) => option !== '')
  if (!options.some((option) => option === 'exec' || option === 'noexec')) options.push('exec')
  if (!options.some((option) => option.startsWith('mode='))) options.push('mode=1777')
  return `${path}:${options.join(',')}`
}

/** Makes the next word the image, even if it looks like a flag. */
const endOfFlags: UnexpandedText = [{ kind: 'text', text: '--' }]

export const hasContainerSection = (options: readonly LocatedOption[]): boolean =>
  options.some(({ section }) => section === 'Container')

/** Converts the section to the words of a `docker run` line. Undefined when problems were reported. */
export function readContainerSection(
  options: readonly LocatedOption[],
  name: ParsedUnitName,
  file: string,
  diagnostics: Diagnostics,
): UnexpandedRunCommand | undefined {
  const report = diagnostics.error
  const reader = new SectionReader(options, name, diagnostics)
  const first = options.find(({ section }) => section === 'Container')
  const line = first?.line ?? 0
  const image = reader.lastValueOf('Image')
  if (image === undefined) {
    report(line, 'Image= is missing in [Container]')
    return undefined
  }
  for (const key of containerKeys) reader.readFlag(key, rules[key] as Rule)
  reader.readUser()
  reader.readTmpfs()
  const entry = reader.readEntrypoint()
  const flags = [...reader.flags, ...reader.split('PodmanArgs'), endOfFlags]
  const command = [...entry, ...reader.split('Exec')]
  return reader.isValid
    ? {
        words: [...flags, reader.word(image, image.value), ...command],
        ignoreFailure: false,
        file,
        line: image.line,
        flagOrigins: reader.flagOrigins,
      }
    : undefined
}

/** Refuses values that name other Quadlet files. */
export function refuseQuadletFiles(options: readonly LocatedOption[], report: Report): void {
  for (const [key, { what, name }] of Object.entries(quadletFiles)) {
    for (const { value, line } of valuesOfKey(options, 'Container', key)) {
      const found = name.exec(value)?.[1]
      if (found === undefined) continue
      report(
        line,
        `${key}=${value}: this is another Quadlet file, and only .container files are supported. Write the ` +
          `name of the ${what} (Podman calls the one from that file systemd-${found})`,
      )
    }
  }
}

/**
 * The variables that systemd would set. Undefined if they are not all known, because the unit has an
 * `EnvironmentFile=`.
 */
export function variablesOf(options: readonly LocatedOption[]): ReadonlySet<string> | undefined {
  if (valuesOfKey(options, 'Service', 'EnvironmentFile').length > 0) return undefined
  const names = valuesOfKey(options, 'Service', 'Environment').flatMap(({ value }) => {
    const split = splitWords(value)
    return split.ok ? split.words.map((word) => word.replace(/=.*$/s, '')) : []
  })
  const job = readJobInstance(options, () => undefined)
  return new Set([...machineVariables, ...names, ...Object.keys(job ? instanceVariables(job) : {})])
}

class SectionReader {
  readonly flags: UnexpandedText[] = []
  readonly flagOrigins: FlagOrigin[] = []
  isValid = true
  readonly #options: readonly LocatedOption[]
  readonly #name: ParsedUnitName
  readonly #diagnostics: Diagnostics
  readonly #variables: ReadonlySet<string> | undefined

  constructor(options: readonly LocatedOption[], name: ParsedUnitName, diagnostics: Diagnostics) {
    this.#options = options
    this.#name = name
    this.#diagnostics = diagnostics
    this.#variables = variablesOf(options)
  }

  all(key: string): readonly LocatedOption[] {
    return valuesOfKey(this.#options, 'Container', key)
  }

  lastValueOf(key: string): LocatedOption | undefined {
    return this.all(key).at(-1)
  }

  readFlag(key: string, rule: Rule): void {
    switch (rule.kind) {
      case 'own':
        return
      case 'values':
        for (const option of this.all(key)) this.#flag(rule.flag, option, option.value)
        return
      case 'last': {
        const option = this.lastValueOf(key)
        if (option !== undefined) this.#flag(rule.flag, option, `${rule.prefix}${option.value}`)
        return
      }
      case 'words':
        for (const option of this.all(key)) {
          for (const word of this.#split(option)) this.#flag(rule.flag, option, word)
        }
        return
      default:
        this.#switch(key, rule.flag, rule.given ?? 'true')
    }
  }

  /** `User=` and `Group=` together become one flag. */
  readUser(): void {
    const user = this.lastValueOf('User')
    const group = this.lastValueOf('Group')
    if (group !== undefined && user === undefined) this.#refuse(group, 'also set User=')
    else if (user !== undefined) {
      const value = group === undefined ? user.value : `${user.value}:${group.value}`
      this.#flag('user', group ?? user, value)
    }
  }

  /** A read-only container still gets writable directories, as with `podman run --read-only`. */
  readTmpfs(): void {
    for (const option of this.all('Tmpfs')) this.#flag('tmpfs', option, podmanTmpfs(option.value))
    const readOnly = this.lastValueOf('ReadOnly')
    const isReadOnly = readOnly !== undefined && this.#switch('ReadOnly', 'read-only', 'true')
    if (!isReadOnly) return
    for (const path of writablePaths) {
      const isTaken = mountKeys.some((key) =>
        this.all(key).some(({ value }) => value.split(/[\s:,=]/).includes(path)),
      )
      if (!isTaken) this.#flag('tmpfs', readOnly, podmanTmpfs(path))
    }
  }

  /**
   * Reads `Entrypoint=`. If the value is a JSON list, its first item is the program, and the other items are returned
   * as the first arguments of the command.
   */
  readEntrypoint(): readonly UnexpandedText[] {
    const option = this.lastValueOf('Entrypoint')
    if (option === undefined) return []
    const [program = '', ...rest] = this.#listOf(option)
    this.#flag('entrypoint', option, program)
    return rest.map((text) => this.word(option, text))
  }

  #listOf(option: LocatedOption): readonly string[] {
    if (!option.value.startsWith('[')) return [option.value]
    try {
      const list: unknown = JSON.parse(option.value)
      if (
        Array.isArray(list) &&
        list.length > 0 &&
        list.every((item) => typeof item === 'string')
      ) {
        return list
      }
    } catch {
      // Reported below.
    }
    this.#refuse(option, 'expected a program, or a JSON list of strings')
    return []
  }

  /** Splits the values of a command-line key into words. */
  split(key: 'Exec' | 'PodmanArgs'): readonly UnexpandedText[] {
    const options = key === 'Exec' ? this.all(key).slice(-1) : this.all(key)
    return options.flatMap((option) => this.#split(option).map((text) => this.word(option, text)))
  }

  word(option: LocatedOption, text: string): UnexpandedText {
    const result = parseUnexpanded(text, this.#name, { variables: true })
    if (result.ok && result.errorOnSubmit !== undefined) {
      this.#diagnostics.errorOnSubmit(
        option.line,
        `${option.name}=${option.value}: ${result.errorOnSubmit}`,
      )
    }
    if (result.ok) return result.parts.map((part) => this.#refuseUnset(option, part))
    this.#refuse(option, result.reason)
    return []
  }

  /** Refuses an unset variable. It is kept as text, so that it causes no further errors. */
  #refuseUnset(option: LocatedOption, part: ValuePart): ValuePart {
    if (part.kind !== 'variable' || this.#variables?.has(part.name) !== false) return part
    const text = formatUnexpanded([part])
    const missingColumnHint = explainMissingColumn(this.#options, part.name)
    const advice =
      missingColumnHint === undefined
        ? 'Set it there with Environment=, or write'
        : `${missingColumnHint} Write`
    this.#diagnostics.errorOnSubmit(
      option.line,
      `${option.name}=${option.value}: ${text} is not set in [Service] and would be empty. ${advice} ` +
        `$${text} to pass it to the container`,
    )
    return { kind: 'text', text }
  }

  #split(option: LocatedOption): readonly string[] {
    const split = splitWords(option.value)
    if (split.ok) return split.words
    this.#refuse(option, split.reason)
    return []
  }

  /** Returns whether the switch is on. */
  #switch(key: string, flag: string, given: string): boolean {
    const option = this.lastValueOf(key)
    if (option === undefined) return false
    const isOn = readBoolean(option.value)
    if (isOn === undefined) this.#refuse(option, 'expected true or false')
    else if (isOn) this.#flag(flag, option, given)
    return isOn === true
  }

  #flag(flag: string, option: LocatedOption, value: string): void {
    const [start, ...rest] = this.word(option, `--${flag}=${value}`)
    if (start === undefined) return
    this.flags.push([start, ...rest])
    this.flagOrigins.push({ flag, key: option.name, value: option.value, line: option.line })
  }

  #refuse({ name, value, line }: LocatedOption, reason: string): void {
    this.isValid = false
    this.#diagnostics.error(line, `${name}=${value}: ${reason}`)
  }
}

/** Rewrites an error from `docker/run.ts` so that it names the `[Container]` key instead of the flag. */
export function replaceFlagWithKey(
  reason: string,
  { flagOrigins = [], line }: UnexpandedRunCommand,
): { readonly reason: string; readonly line: number } {
  const [, flag, rest = ''] = /^--([a-z0-9-]+): (.*)$/s.exec(reason) ?? []
  const all = flagOrigins.filter((origin) => origin.flag === flag)
  const found = all.find(({ value }) => rest.includes(value)) ?? all.at(-1)
  if (found === undefined) return { reason, line }
  return { reason: `${found.key}=${found.value}: ${rest}`, line: found.line }
}
