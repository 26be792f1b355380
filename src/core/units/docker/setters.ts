/** One function for each `docker run` flag whose value has its own syntax. */
import { parseJson } from '../../../base/encoding/parse-json.ts'
import type { DeviceRequest, Mount } from '../../../base/units/container-spec.ts'
import type { Draft, Mutable, Network, FlagError, RunContext } from './draft.ts'
import {
  type ContainerPorts,
  splitOnce,
  isCdiName,
  isIpv4,
  isIpv6,
  parseBoolean,
  parseBytes,
  parseContainerPorts,
  parseCsv,
  parseInteger,
  parsePublish,
} from '../docker-values.ts'
import { parseKeyValueFile } from '../syntax/environment.ts'
import { parseSecretUse } from '../secret-uses.ts'

/**
 * The maximum number of ports that one container can publish and expose. The container's machine reserves the ports.
 * One transaction may list all of a unit's ports twice: in the unit's placement, and in the reservation that remains on
 * the previous machine. With this limit, both records fit into the transaction, even with the longest addresses.
 */
export const portsMax = 10_240

const isAbsolute = (path: string): boolean => path.startsWith('/')

export function setEnvironment(
  draft: Draft,
  value: string,
  context: RunContext,
): FlagError | undefined {
  const [name, given] = splitOnce(value, '=')
  if (name === '') return 'a variable needs a name'
  const inherited = given === undefined ? context.variable(name) : undefined
  draft.environment.push(inherited === undefined ? value : `${name}=${inherited}`)
  return undefined
}

/** Reads a file for `--env-file` or `--label-file` from the machine on which the container runs. */
export function addFile(
  lines: string[],
  path: string,
  context: RunContext,
  lookup: (name: string) => string | undefined,
): FlagError | undefined {
  if (!isAbsolute(path)) return `${path}: expected the absolute path of the file`
  const file = context.read(path)
  // The container's machine reads the file later, and then parses all flags again.
  if (file.kind === 'later') return undefined
  if (file.kind === 'absent') return `${path}: the file does not exist on this machine`
  const parsed = parseKeyValueFile(file.text, lookup)
  if (!parsed.ok) return `${path}: ${parsed.reason}`
  lines.push(...parsed.lines)
  return undefined
}

/** Labels with this prefix identify the owner of a container. Only the agent writes them. */
export const reservedLabelPrefix = 'jangada.'

export function setLabel(draft: Draft, value: string): FlagError | undefined {
  const [key] = splitOnce(value, '=')
  if (key.trim() === '' || /[ \t]/.test(key))
    return `${value}: the key of a label cannot contain spaces`
  if (key.startsWith(reservedLabelPrefix)) {
    return `${key}: labels that start with ${reservedLabelPrefix} are reserved for the agent`
  }
  draft.labels.push(value)
  return undefined
}

const volumeOption = /^(ro|rw|z|Z|nocopy|r?shared|r?slave|r?private|consistent|cached|delegated)$/

export function setVolume(draft: Draft, value: string): FlagError | undefined {
  const [source, target, options, ...more] = value.split(':')
  if (source === undefined || source === '' || target === '' || options === '') {
    return `${value}: a part between the colons is empty`
  }
  if (more.length > 0) return `${value}: at most two colons, source:target:options`
  if (target === undefined) {
    if (!isAbsolute(source)) return `${value}: expected an absolute path in the container`
    draft.anonymousVolumes.push(source)
    return undefined
  }
  if (!isAbsolute(source) && !/^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/.test(source)) {
    return `${value}: the source must be an absolute path, or a volume name with at least two characters`
  }
  if (!isAbsolute(target)) return `${value}: the path in the container must be absolute`
  const unknown = options?.split(',').find((option) => !volumeOption.test(option))
  if (unknown !== undefined) return `${value}: ${unknown} is not an option of a volume`
  const binds = draft.hostConfig.Binds ?? []
  if (!binds.includes(value)) draft.hostConfig.Binds = [...binds, value]
  return undefined
}

export function setPublish(draft: Draft, value: string): FlagError | undefined {
  const ports = parsePublish(toShortPublish(value))
  if (ports === undefined) {
    return `${value}: expected [[ip:]host-port:]container-port[/protocol] with addresses and numbers`
  }
  const { container, host, hostIp } = ports
  const tooMany = countPorts(draft, container)
  if (tooMany !== undefined) return tooMany
  const [from, to] = container.range
  for (let containerPort = from; containerPort <= to; containerPort += 1) {
    const port = `${containerPort}/${container.protocol}`
    const hostPort = typeof host === 'number' ? String(host + containerPort - from) : host
    draft.portBindings[port] ??= []
    const bindings = draft.portBindings[port]
    bindings.push({ HostIp: hostIp, HostPort: hostPort })
    draft.exposedPorts[port] = {}
  }
  return undefined
}

/**
 * Adds the range to the port count and checks the limit. Call it before the range is expanded: a few characters can
 * mean thousands of ports.
 */
function countPorts(draft: Draft, { range: [from, to] }: ContainerPorts): FlagError | undefined {
  draft.portsNamed += to - from + 1
  if (draft.portsNamed <= portsMax) return undefined
  return `a unit can have at most ${portsMax} ports; if it needs more, use --network=host`
}

/** Converts the long form, `published=80,target=8080,protocol=tcp`, to the short form. */
function toShortPublish(value: string): string {
  if (!value.includes('=')) return value
  const fields: Record<string, string | undefined> = Object.fromEntries(
    value.split(',').map((field) => splitOnce(field, '=')),
  )
  const known = Object.keys(fields).every((key) => /^(published|target|protocol)$/.test(key))
  if (!known) return ''
  return `${fields['published'] ?? ''}:${fields['target'] ?? ''}/${fields['protocol'] ?? 'tcp'}`
}

export function setExpose(draft: Draft, value: string): FlagError | undefined {
  const ports = parseContainerPorts(value)
  if (ports === undefined) return `${value}: expected port[-port][/protocol]`
  const tooMany = countPorts(draft, ports)
  if (tooMany !== undefined) return tooMany
  for (let port = ports.range[0]; port <= ports.range[1]; port += 1) {
    draft.exposedPorts[`${port}/${ports.protocol}`] = {}
  }
  return undefined
}

export function setSecret(draft: Draft, value: string): FlagError | undefined {
  const use = parseSecretUse(value)
  if (typeof use === 'string') return use
  draft.secrets.push(use)
  return undefined
}

const ulimitNames =
  /^(core|cpu|data|fsize|locks|memlock|msgqueue|nice|nofile|nproc|rss|rtprio|rttime|sigpending|stack)$/

export function setUlimit(draft: Draft, value: string): FlagError | undefined {
  const [name, limits] = splitOnce(value, '=')
  const [softText, hardText] = splitOnce(limits ?? '', ':')
  const soft = parseInteger(softText, -1, Number.MAX_SAFE_INTEGER)
  const hard = hardText === undefined ? soft : parseInteger(hardText, -1, Number.MAX_SAFE_INTEGER)
  if (!ulimitNames.test(name)) return `${value}: the limit ${name} does not exist`
  if (soft === undefined || hard === undefined) return `${value}: expected name=soft[:hard]`
  if (hard !== -1 && (soft === -1 || soft > hard)) {
    return `${value}: the soft limit is above the hard limit`
  }
  const others = (draft.hostConfig.Ulimits ?? []).filter((limit) => limit.Name !== name)
  draft.hostConfig.Ulimits = [...others, { Name: name, Soft: soft, Hard: hard }]
  return undefined
}

const isDeviceMode = (text: string): boolean =>
  /^[rwm]{1,3}$/.test(text) && new Set(text).size === text.length

export function setDevice(draft: Draft, value: string): FlagError | undefined {
  if (isCdiName(value)) {
    const request = { Driver: 'cdi', Count: 0, DeviceIDs: [value], Capabilities: [], Options: {} }
    draft.hostConfig.DeviceRequests = [...(draft.hostConfig.DeviceRequests ?? []), request]
    return undefined
  }
  const parts = value.split(':')
  const [source, second, third] = parts
  if (source === undefined || source === '' || parts.length > 3) {
    return `${value}: expected path[:path-in-container][:rwm]`
  }
  if (source.endsWith('*'))
    return `${value}: write each device, because machines have different devices`
  if (third !== undefined && !isDeviceMode(third))
    return `${value}: ${third} is not a combination of r, w and m`
  const mode = third ?? (second !== undefined && isDeviceMode(second) ? second : 'rwm')
  const containerPath =
    second === undefined || (third === undefined && isDeviceMode(second)) ? source : second
  if (!isAbsolute(containerPath)) return `${value}: ${containerPath} is not an absolute path`
  draft.hostConfig.Devices = [
    ...(draft.hostConfig.Devices ?? []),
    { PathOnHost: source, PathInContainer: containerPath, CgroupPermissions: mode },
  ]
  return undefined
}

const gpuKeys = new Set(['driver', 'count', 'device', 'capabilities', 'options'])

export function setGpus(draft: Draft, value: string): FlagError | undefined {
  const fields = new Map<string, string>()
  for (const field of parseCsv(value) ?? ['']) {
    const [key, given] = splitOnce(field, '=')
    if (given === undefined) fields.set('count', key)
    else if (gpuKeys.has(key)) fields.set(key, given)
    else return `${value}: ${key} is not a field of a GPU request`
  }
  const device = fields.get('device')
  const countText = fields.get('count') ?? (device === undefined ? '1' : '0')
  const count = countText === 'all' ? -1 : parseInteger(countText, -1, 1024)
  const options = parseCsv(fields.get('options') ?? '') ?? []
  if (count === undefined) return `${value}: ${countText} is neither "all" nor a number`
  const capabilities = fields.get('capabilities')
  const request: DeviceRequest = {
    Driver: fields.get('driver') ?? '',
    Count: count,
    ...(device === undefined ? {} : { DeviceIDs: device.split(',') }),
    Capabilities: [capabilities === undefined ? ['gpu'] : [...capabilities.split(','), 'gpu']],
    Options: toRecord(options),
  }
  draft.hostConfig.DeviceRequests = [...(draft.hostConfig.DeviceRequests ?? []), request]
  return undefined
}

/** Makes a record of `key=value` words. A later key wins. A word without `=` gets an empty value. */
export const toRecord = (words: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    words.map((word) => {
      const [key, value] = splitOnce(word, '=')
      return [key, value ?? '']
    }),
  )

export function setSecurityOption(
  draft: Draft,
  value: string,
  context: RunContext,
): FlagError | undefined {
  const separator = value.includes('=') ? '=' : ':'
  const [key, setting] = splitOnce(value, separator)
  if (value === 'systempaths=unconfined') {
    draft.hostConfig.MaskedPaths = []
    draft.hostConfig.ReadonlyPaths = []
    return undefined
  }
  if (setting === undefined && key !== 'no-new-privileges') return `${value}: expected key=value`
  let option = value
  const isPath = setting !== undefined && setting !== 'unconfined' && !isInlineProfile(value)
  if (key === 'seccomp' && isPath) {
    if (!isAbsolute(setting)) return `${value}: expected the absolute path of the profile`
    const file = context.read(setting)
    if (file.kind === 'later') return undefined
    if (file.kind === 'absent') return `${setting}: the file does not exist on this machine`
    const profile = parseJson(file.text)
    if (profile === undefined) return `${setting}: the seccomp profile is not JSON`
    option = `seccomp=${JSON.stringify(profile)}`
  }
  draft.hostConfig.SecurityOpt = [...(draft.hostConfig.SecurityOpt ?? []), option]
  return undefined
}

/** Whether a `--security-opt` holds a whole seccomp profile instead of a path. `jangada compose` writes this form. */
export const isInlineProfile = (option: string): boolean => option.startsWith('seccomp={')

/** The limit on a unit's networks. It exists because the agent makes a separate request to connect each network. */
const networksMax = 32

/** `--network` may be repeated, and has the fields `ip` and `ip6`, as in Docker 25 and later. */
export function setNetwork(draft: Draft, value: string): FlagError | undefined {
  const network = /\w+=\w+/.test(value)
    ? parseNetwork(value)
    : { name: value, aliases: [], driverOptions: {}, address: {} }
  if (typeof network === 'string') return `${value}: ${network}`
  const { name } = network
  if (name.trim() === '') return 'a network needs a name'
  if (name.startsWith('container:') && containerInMode(name) === undefined) {
    return `${name}: expected the --name of another unit's container`
  }
  const names = [...draft.networks.map((each) => each.name), name]
  if (names.length > 1 && !names.every(isUserDefinedNetwork)) {
    return 'a container can have several networks only if you have created all of them'
  }
  if (new Set(names).size < names.length) return `the network ${name} is named twice`
  if (names.length > networksMax) return `a container can have at most ${networksMax} networks`
  draft.networks.push(network)
  draft.hostConfig.NetworkMode ??= name
  return undefined
}

function parseNetwork(value: string): Network | string {
  let name = ''
  const aliases: string[] = []
  const driverOptions: Record<string, string> = {}
  const address: Mutable<Network['address']> = {}
  for (const field of parseCsv(value) ?? []) {
    const [key, given] = splitOnce(field, '=')
    if (given === undefined) return 'expected key=value fields'
    if (key === 'name') name = given
    else if (key === 'alias') aliases.push(given)
    else if (key === 'ip' && isIpv4(given)) address.IPv4Address = given
    else if (key === 'ip6' && isIpv6(given)) address.IPv6Address = given
    else if (key === 'ip' || key === 'ip6') return `${given} is not a valid address`
    else if (key === 'driver-opt' && given.includes('=')) {
      Object.assign(driverOptions, toRecord([given]))
    } else return `${key} is not a field of a network`
  }
  return { name, aliases, driverOptions, address }
}

export const isUserDefinedNetwork = (name: string): boolean =>
  !['default', 'bridge', 'host', 'none'].includes(name) && !name.startsWith('container:')

/** The name in the mode `container:NAME` of `--network`, `--pid` and `--ipc`. Undefined for other modes. */
export const containerInMode = (mode = ''): string | undefined =>
  /^container:([a-zA-Z0-9][\w.-]*)$/.exec(mode)?.[1]

/** A shell command, or a JSON array that begins with `CMD` or `CMD-SHELL`, as in Podman. `CMD` needs no shell. */
export function setHealthCommand(draft: Draft, value: string): void {
  draft.health.Test = ['CMD-SHELL', value]
  if (!/^\[\s*"CMD(?:-SHELL)?"/.test(value)) return
  // A shell command can begin in the same way: `[ "CMD" = "$A" ]`.
  const words = parseJson(value) as unknown[] | undefined
  if (words?.every((word) => typeof word === 'string')) draft.health.Test = words
}

interface MountDraft extends Omit<Mutable<Mount>, 'Type' | 'Target'> {
  type: string
  target: string
  volume: { noCopy?: boolean; driverName?: string; labels: string[]; options: string[] }
  bind: Mutable<NonNullable<Mount['BindOptions']>>
  tmpfs: Mutable<NonNullable<Mount['TmpfsOptions']>>
}

export function setMount(draft: Draft, value: string): FlagError | undefined {
  const fields = parseCsv(value)
  if (fields === undefined) return `${value}: expected comma-separated key=value fields`
  const mount: MountDraft = {
    type: 'volume',
    target: '',
    volume: { labels: [], options: [] },
    bind: {},
    tmpfs: {},
  }
  for (const field of fields) {
    const refusal = setMountField(mount, field)
    if (refusal !== undefined) return `${value}: ${refusal}`
  }
  if (mount.type === 'blob') return addBlobMount(draft, mount, fields)
  const finished = finishMount(mount)
  if (typeof finished === 'string') return `${value}: ${finished}`
  draft.hostConfig.Mounts = [...(draft.hostConfig.Mounts ?? []), finished]
  return undefined
}

/**
 * Adds a mount of a blob: an archive that the cluster stores by its SHA-256. Docker does not have this type of mount;
 * see `base/units/blobs.ts`.
 */
function addBlobMount(
  draft: Draft,
  mount: MountDraft,
  fields: readonly string[],
): FlagError | undefined {
  const { Source: digest = '', target, ReadOnly: isReadOnly = false } = mount
  const other = fields.find((field) => /^(?:volume|bind|tmpfs)-/.test(field))
  if (other !== undefined) return `${other} cannot be used in a mount of type blob`
  if (!/^[0-9a-f]{64}$/.test(digest)) return 'the source of a blob must be its SHA-256'
  if (!isAbsolute(target)) return 'the target of a blob must be an absolute path in the container'
  draft.blobMounts.push({ digest, target, isReadOnly })
  return undefined
}

/** The fields of a mount that need no value. */
const mountFlags = /^(readonly|ro|volume-nocopy|bind-nonrecursive)$/

function setMountField(mount: MountDraft, field: string): FlagError | undefined {
  const [key, given] = splitOnce(field, '=')
  const value = given ?? ''
  const isOn = given === undefined ? true : parseBoolean(value)
  if (given === undefined && !mountFlags.test(key)) {
    return `${field} needs a value`
  }
  if (/^(type)$/.test(key)) mount.type = value.toLowerCase()
  else if (/^(source|src)$/.test(key)) mount.Source = value
  else if (/^(target|dst|destination)$/.test(key)) mount.target = value
  else if (key === 'consistency') mount.Consistency = value.toLowerCase()
  else if (key === 'bind-propagation') mount.bind.Propagation = value.toLowerCase()
  else if (key === 'volume-driver') mount.volume.driverName = value
  else if (key === 'volume-label') mount.volume.labels.push(value)
  else if (key === 'volume-opt') mount.volume.options.push(value)
  else if (key === 'tmpfs-size') {
    const bytes = parseBytes(value)
    if (bytes === undefined) return `${field} is not a size`
    mount.tmpfs.SizeBytes = bytes
  } else if (key === 'tmpfs-mode') {
    if (!/^[0-7]{1,8}$/.test(value)) return `${field} is not a mode of octal digits`
    mount.tmpfs.Mode = parseInt(value, 8)
  } else if (!mountFlags.test(key)) return `${key} is not a field of a mount`
  else if (isOn === undefined) return `${field} is neither true nor false`
  else if (key === 'volume-nocopy') mount.volume.noCopy = isOn
  else if (key === 'bind-nonrecursive') mount.bind.NonRecursive = isOn
  else mount.ReadOnly = isOn
  return undefined
}

function finishMount(mount: MountDraft): Mount | string {
  const { type, target, volume, bind, tmpfs, ...common } = mount
  const hasVolume =
    volume.noCopy !== undefined ||
    volume.driverName !== undefined ||
    volume.labels.length + volume.options.length > 0
  if (type !== 'bind' && type !== 'volume' && type !== 'tmpfs') {
    return `the type of a mount must be bind, volume or tmpfs, not ${type}`
  }
  if (!isAbsolute(target))
    return 'a mount needs a target, which must be an absolute path in the container'
  if (hasVolume && type !== 'volume') return `volume-… cannot be used in a mount of type ${type}`
  if (Object.keys(bind).length > 0 && type !== 'bind') {
    return `bind-… cannot be used in a mount of type ${type}`
  }
  if (Object.keys(tmpfs).length > 0 && type !== 'tmpfs') {
    return `tmpfs-… cannot be used in a mount of type ${type}`
  }
  if (type === 'bind' && !isAbsolute(common.Source ?? '')) {
    return 'a bind mount needs a source, which must be an absolute path on the machine'
  }
  if (type === 'tmpfs' && common.Source !== undefined) return 'a tmpfs mount cannot have a source'
  const driver = {
    ...(volume.driverName === undefined ? {} : { Name: volume.driverName }),
    ...(volume.options.length === 0 ? {} : { Options: toRecord(volume.options) }),
  }
  return {
    Type: type,
    Target: target,
    ...common,
    ...(Object.keys(bind).length === 0 ? {} : { BindOptions: bind }),
    ...(Object.keys(tmpfs).length === 0 ? {} : { TmpfsOptions: tmpfs }),
    ...(!hasVolume
      ? {}
      : {
          VolumeOptions: {
            ...(volume.noCopy === undefined ? {} : { NoCopy: volume.noCopy }),
            ...(volume.labels.length === 0 ? {} : { Labels: toRecord(volume.labels) }),
            ...(Object.keys(driver).length === 0 ? {} : { DriverConfig: driver }),
          },
        }),
  }
}
