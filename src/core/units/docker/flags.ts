/**
 * All flags that `docker run --help` of Docker 20.10 lists. Each flag is passed to the engine (in the container's
 * configuration), emulated (Jangada implements the flag itself), or refused with a reason.
 * `test/core/units/docker/flags.test.ts` compares this table with Docker's list.
 */
import { parsePlatform } from '../../../base/machines/architecture.ts'
import * as set from './setters.ts'
import { isIp, isIpv4, isIpv6, parseBytes, parseNanoCpus } from '../docker-values.ts'
import {
  valueFlag,
  booleanFlag,
  unsupportedFlag,
  parseThen,
  text,
  bytes,
  integer,
  duration,
  noMaximum,
  list,
  mode,
  addDeviceRate,
  parseIops,
  weightDevice,
  addHost,
  sysctl,
  addStorageOption,
  tmpfs,
  linkLocal,
  isMac,
  isDomain,
  ifValid,
} from './flag-kinds.ts'
import type { DockerFlag } from './flag-kinds.ts'

/** For `mode`: the flag also accepts `container:NAME`. */
const acceptsContainerMode = true

const processFlags: readonly DockerFlag[] = [
  valueFlag(
    'entrypoint',
    text((draft, value) => (draft.config.Entrypoint = [value])),
  ),
  valueFlag('env', set.setEnvironment, { short: 'e' }),
  valueFlag('env-file', (draft, value, context) =>
    set.addFile(draft.environmentFromFiles, value, context, (name) => context.variable(name)),
  ),
  valueFlag('label', set.setLabel, { short: 'l' }),
  valueFlag('label-file', (draft, value, context) =>
    set.addFile(draft.labelsFromFiles, value, context, () => undefined),
  ),
  valueFlag(
    'hostname',
    text((draft, value) => (draft.config.Hostname = value)),
    { short: 'h' },
  ),
  valueFlag(
    'domainname',
    text((draft, value) => (draft.config.Domainname = value)),
  ),
  valueFlag(
    'user',
    text((draft, value) => (draft.config.User = value)),
    { short: 'u' },
  ),
  valueFlag(
    'workdir',
    text((draft, value) => (draft.config.WorkingDir = value)),
    { short: 'w' },
  ),
  valueFlag('group-add', list('GroupAdd')),
  valueFlag(
    'stop-signal',
    text((draft, value) => (draft.config.StopSignal = value)),
  ),
  valueFlag(
    'stop-timeout',
    integer((draft, n) => (draft.config.StopTimeout = n), 0, 2 ** 31 - 1),
  ),
  booleanFlag('tty', (draft, on) => (draft.config.Tty = on), { short: 't' }),
  booleanFlag('interactive', (draft, on) => (draft.config.OpenStdin = on), { short: 'i' }),
  booleanFlag('init', (draft, on) => (draft.hostConfig.Init = on)),
  valueFlag('health-cmd', text(set.setHealthCommand)),
  valueFlag(
    'health-interval',
    duration((draft, ns) => (draft.health.Interval = ns)),
  ),
  valueFlag(
    'health-timeout',
    duration((draft, ns) => (draft.health.Timeout = ns)),
  ),
  valueFlag(
    'health-start-period',
    duration((draft, ns) => (draft.health.StartPeriod = ns)),
  ),
  valueFlag(
    'health-retries',
    integer((draft, n) => (draft.health.Retries = n), 0, 2 ** 31 - 1),
  ),
  booleanFlag('no-healthcheck', (draft, on) => (draft.noHealthcheck = on)),
  valueFlag(
    'log-driver',
    text((draft, value) => (draft.logDriver = value)),
  ),
  valueFlag(
    'log-opt',
    text((draft, value) => draft.logOptions.push(value)),
  ),
]

const securityFlags: readonly DockerFlag[] = [
  valueFlag('cap-add', list('CapAdd')),
  valueFlag('cap-drop', list('CapDrop')),
  booleanFlag('privileged', (draft, on) => (draft.hostConfig.Privileged = on)),
  booleanFlag('read-only', (draft, on) => (draft.hostConfig.ReadonlyRootfs = on)),
  valueFlag('security-opt', set.setSecurityOption),
  valueFlag(
    'userns',
    mode(['host'], (draft, value) => (draft.hostConfig.UsernsMode = value)),
  ),
  valueFlag(
    'cgroupns',
    mode(['host', 'private'], (draft, value) => (draft.hostConfig.CgroupnsMode = value)),
  ),
  valueFlag(
    'ipc',
    mode(
      ['none', 'private', 'shareable', 'host'],
      (draft, value) => (draft.hostConfig.IpcMode = value),
      acceptsContainerMode,
    ),
  ),
  valueFlag(
    'pid',
    mode(['host'], (draft, value) => (draft.hostConfig.PidMode = value), acceptsContainerMode),
  ),
  valueFlag(
    'uts',
    mode(['host'], (draft, value) => (draft.hostConfig.UTSMode = value)),
  ),
  valueFlag(
    'runtime',
    text((draft, value) => (draft.hostConfig.Runtime = value)),
  ),
  valueFlag(
    'cgroup-parent',
    text((draft, value) => (draft.hostConfig.CgroupParent = value)),
  ),
  valueFlag('sysctl', sysctl),
  valueFlag('ulimit', set.setUlimit),
  valueFlag('device', set.setDevice),
  valueFlag(
    'device-cgroup-rule',
    list(
      'DeviceCgroupRules',
      (rule) => /^[acb] ([0-9]+|\*):([0-9]+|\*) [rwm]{1,3}$/.test(rule),
      'a device rule, such as "c 1:3 r"',
    ),
  ),
  valueFlag('gpus', set.setGpus),
]

const networkFlags: readonly DockerFlag[] = [
  valueFlag('network', set.setNetwork, { aliases: ['net'] }),
  valueFlag(
    'network-alias',
    text((draft, value) => draft.aliases.push(value)),
    {
      aliases: ['net-alias'],
    },
  ),
  valueFlag(
    'link',
    list('Links', (value) => /^[a-zA-Z0-9][\w.-]*(?::[\w.-]+)?$/.test(value), 'name:alias'),
  ),
  valueFlag('publish', set.setPublish, { short: 'p' }),
  booleanFlag('publish-all', (draft, on) => (draft.hostConfig.PublishAllPorts = on), {
    short: 'P',
  }),
  valueFlag('expose', set.setExpose),
  valueFlag('add-host', addHost),
  valueFlag('dns', list('Dns', isIp, 'an address')),
  valueFlag('dns-option', list('DnsOptions'), { aliases: ['dns-opt'] }),
  valueFlag('dns-search', list('DnsSearch', isDomain, 'a domain')),
  valueFlag(
    'ip',
    parseThen(ifValid(isIpv4), 'an IPv4 address', (draft, ip) => (draft.address.IPv4Address = ip)),
  ),
  valueFlag(
    'ip6',
    parseThen(ifValid(isIpv6), 'an IPv6 address', (draft, ip) => (draft.address.IPv6Address = ip)),
  ),
  valueFlag('link-local-ip', linkLocal),
  valueFlag(
    'mac-address',
    parseThen(ifValid(isMac), 'a MAC address', (draft, mac) => (draft.config.MacAddress = mac)),
  ),
]

const storageFlags: readonly DockerFlag[] = [
  valueFlag('volume', set.setVolume, { short: 'v' }),
  valueFlag(
    'volume-driver',
    text((draft, value) => (draft.hostConfig.VolumeDriver = value)),
  ),
  valueFlag(
    'volumes-from',
    list(
      'VolumesFrom',
      (value) => /^[a-zA-Z0-9][\w.-]*(?::r[ow])?$/.test(value),
      'name, name:ro or name:rw',
    ),
  ),
  valueFlag('mount', set.setMount),
  valueFlag('tmpfs', tmpfs),
  valueFlag(
    'shm-size',
    bytes((draft, n) => (draft.hostConfig.ShmSize = n)),
  ),
  valueFlag('storage-opt', addStorageOption),
]

const resourceFlags: readonly DockerFlag[] = [
  valueFlag(
    'memory',
    bytes((draft, n) => (draft.hostConfig.Memory = n)),
    { short: 'm' },
  ),
  valueFlag(
    'memory-reservation',
    bytes((draft, n) => (draft.hostConfig.MemoryReservation = n)),
  ),
  valueFlag(
    'memory-swap',
    parseThen(
      (value) => (value === '-1' ? -1 : parseBytes(value)),
      'a size, or -1 for no limit',
      (draft, n) => (draft.hostConfig.MemorySwap = n),
    ),
  ),
  valueFlag(
    'memory-swappiness',
    integer((draft, n) => (draft.hostConfig.MemorySwappiness = n), -1, 100),
  ),
  valueFlag(
    'kernel-memory',
    bytes((draft, n) => (draft.hostConfig.KernelMemory = n)),
  ),
  booleanFlag('oom-kill-disable', (draft, on) => (draft.hostConfig.OomKillDisable = on)),
  valueFlag(
    'oom-score-adj',
    integer((draft, n) => (draft.hostConfig.OomScoreAdj = n), -1000, 1000),
  ),
  valueFlag(
    'pids-limit',
    integer((draft, n) => (draft.hostConfig.PidsLimit = n), -1, noMaximum),
  ),
  valueFlag(
    'cpus',
    parseThen(parseNanoCpus, 'a number of processors, such as 1.5', (draft, n) => {
      draft.hostConfig.NanoCpus = n
    }),
  ),
  valueFlag(
    'cpu-shares',
    integer((draft, n) => (draft.hostConfig.CpuShares = n), 0, noMaximum),
    {
      short: 'c',
    },
  ),
  valueFlag(
    'cpu-period',
    integer((draft, n) => (draft.hostConfig.CpuPeriod = n), 0, noMaximum),
  ),
  valueFlag(
    'cpu-quota',
    integer((draft, n) => (draft.hostConfig.CpuQuota = n), -1, noMaximum),
  ),
  valueFlag(
    'cpu-rt-period',
    integer((draft, n) => (draft.hostConfig.CpuRealtimePeriod = n), 0, noMaximum),
  ),
  valueFlag(
    'cpu-rt-runtime',
    integer((draft, n) => (draft.hostConfig.CpuRealtimeRuntime = n), 0, noMaximum),
  ),
  valueFlag(
    'cpuset-cpus',
    text((draft, value) => (draft.hostConfig.CpusetCpus = value)),
  ),
  valueFlag(
    'cpuset-mems',
    text((draft, value) => (draft.hostConfig.CpusetMems = value)),
  ),
  valueFlag(
    'blkio-weight',
    integer((draft, n) => (draft.hostConfig.BlkioWeight = n), 0, 1000),
  ),
  valueFlag('blkio-weight-device', weightDevice),
  valueFlag('device-read-bps', addDeviceRate('BlkioDeviceReadBps', parseBytes)),
  valueFlag('device-write-bps', addDeviceRate('BlkioDeviceWriteBps', parseBytes)),
  valueFlag('device-read-iops', addDeviceRate('BlkioDeviceReadIOps', parseIops)),
  valueFlag('device-write-iops', addDeviceRate('BlkioDeviceWriteIOps', parseIops)),
]

const emulatedFlags: readonly DockerFlag[] = [
  booleanFlag('detach', () => {}, { short: 'd' }, 'emulated'),
  booleanFlag('rm', () => {}, {}, 'emulated'),
  {
    name: 'name',
    takes: 'value',
    handling: {
      kind: 'emulated',
      apply: (draft, value) => {
        if (!/^[a-zA-Z0-9]/.test(value)) return `${value} is not a valid container name`
        draft.name = value
        return undefined
      },
    },
  },
  {
    name: 'platform',
    takes: 'value',
    handling: {
      kind: 'emulated',
      apply: (draft, value) => {
        draft.architecture = parsePlatform(value)
        return draft.architecture ? undefined : `${value} is neither linux/amd64 nor linux/arm64`
      },
    },
  },
  {
    name: 'pull',
    takes: 'value',
    handling: {
      kind: 'emulated',
      apply: (draft, value) => {
        if (value !== 'always' && value !== 'missing' && value !== 'never') {
          return `${value} is not one of always, missing, never`
        }
        draft.pullPolicy = value
        return undefined
      },
    },
  },
]

const refusedFlags: readonly DockerFlag[] = [
  unsupportedFlag('restart', 'value', 'the agent restarts containers: use Restart= in [Service]'),
  unsupportedFlag(
    'attach',
    'value',
    'the agent attaches to no container: read the output with "jangada logs"',
    {
      short: 'a',
    },
  ),
  unsupportedFlag(
    'sig-proxy',
    'boolean',
    'there is no docker client: signals go directly to the container',
  ),
  unsupportedFlag(
    'detach-keys',
    'value',
    'the agent attaches to no container, so there is nothing to detach',
  ),
  unsupportedFlag(
    'cidfile',
    'value',
    'no docker client writes this file: the id is in the state of the unit',
  ),
  unsupportedFlag('help', 'boolean', 'it prints the usage and starts no container'),
  unsupportedFlag('isolation', 'value', 'only Windows supports it'),
  unsupportedFlag(
    'disable-content-trust',
    'boolean',
    'signatures of Docker Content Trust are not checked: specify the image by its digest',
  ),
]

/** Sorted by name, as in `docker run --help`. */
export const dockerFlags: readonly DockerFlag[] = [
  ...processFlags,
  ...securityFlags,
  ...networkFlags,
  ...storageFlags,
  ...resourceFlags,
  ...emulatedFlags,
  ...refusedFlags,
].toSorted((a, b) => (a.name < b.name ? -1 : 1))

/** Flags that Docker does not have. */
const podmanFlags: readonly DockerFlag[] = [valueFlag('secret', set.setSecret)]

export const allFlags: readonly DockerFlag[] = [...dockerFlags, ...podmanFlags]

const flagsByLongName = new Map(
  allFlags.flatMap((flag) =>
    [flag.name, ...(flag.aliases ?? [])].map((name) => [name, flag] as const),
  ),
)
const flagsByShortName = new Map(
  dockerFlags.flatMap((flag) => (flag.short === undefined ? [] : [[flag.short, flag] as const])),
)

export const longFlag = (name: string): DockerFlag | undefined => flagsByLongName.get(name)
export const shortFlag = (letter: string): DockerFlag | undefined => flagsByShortName.get(letter)
