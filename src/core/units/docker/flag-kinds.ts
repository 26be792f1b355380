/**
 * Building blocks for the table of `docker run` flags (`flags.ts`). They state which kind of value a flag
 * takes and what the flag sets.
 */
import type { HostConfig } from '../../../base/units/container-spec.ts'
import type { Draft, FlagError, RunContext } from './draft.ts'
import * as set from './setters.ts'
import {
  splitOnce,
  isIp,
  parseBoolean,
  parseBytes,
  parseDuration,
  parseInteger,
} from '../docker-values.ts'

export interface DockerFlag {
  readonly name: string
  readonly short?: string
  /** Spellings that Docker still accepts but no longer lists. */
  readonly aliases?: readonly string[]
  readonly takes: 'value' | 'boolean'
  /**
   * `passedToEngine`: the flag goes into the container's configuration. `emulated`: Jangada implements the flag
   * itself.
   */
  readonly handling:
    | {
        readonly kind: 'passedToEngine' | 'emulated'
        readonly apply: (draft: Draft, value: string, context: RunContext) => FlagError | undefined
      }
    | { readonly kind: 'refused'; readonly reason: string }
}

export type Apply = (draft: Draft, value: string, context: RunContext) => FlagError | undefined
export type Extra = Pick<DockerFlag, 'short' | 'aliases'>

export const valueFlag = (name: string, apply: Apply, extra: Extra = {}): DockerFlag => ({
  name,
  ...extra,
  takes: 'value',
  handling: { kind: 'passedToEngine', apply },
})

export const booleanFlag = (
  name: string,
  put: (draft: Draft, isOn: boolean) => void,
  extra: Extra = {},
  kind: 'passedToEngine' | 'emulated' = 'passedToEngine',
): DockerFlag => ({
  name,
  ...extra,
  takes: 'boolean',
  handling: {
    kind,
    apply: (draft, value) => {
      const isOn = parseBoolean(value)
      if (isOn === undefined) return `${value} is neither true nor false`
      put(draft, isOn)
      return undefined
    },
  },
})

export const unsupportedFlag = (
  name: string,
  takes: 'value' | 'boolean',
  reason: string,
  extra: Extra = {},
): DockerFlag => ({ name, ...extra, takes, handling: { kind: 'refused', reason } })

/** Parses the value and passes it to `put`. If parsing fails, returns an error that names the `expected` form. */
export const parseThen =
  <T>(
    parse: (text: string) => T | undefined,
    expected: string,
    put: (draft: Draft, value: T) => void,
  ): Apply =>
  (draft, text) => {
    const value = parse(text)
    if (value === undefined) return `${text} is not ${expected}`
    put(draft, value)
    return undefined
  }

export const text =
  (put: (draft: Draft, value: string) => void): Apply =>
  (draft, value) => {
    put(draft, value)
    return undefined
  }

export const bytes = (put: (draft: Draft, value: number) => void): Apply =>
  parseThen(parseBytes, 'a size, such as 64m', put)

export const integer = (
  put: (draft: Draft, value: number) => void,
  min: number,
  max: number,
): Apply =>
  parseThen((value) => parseInteger(value, min, max), `a whole number from ${min} to ${max}`, put)

export const duration = (put: (draft: Draft, value: number) => void): Apply =>
  parseThen(parseDuration, 'a duration, such as 30s', put)

export const noMaximum = Number.MAX_SAFE_INTEGER

/** The keys of `HostConfig` whose value is a list of strings. */
export type ListKey = {
  [K in keyof HostConfig]-?: NonNullable<HostConfig[K]> extends readonly string[] ? K : never
}[keyof HostConfig]

export const list =
  (key: ListKey, isValid: (value: string) => boolean = () => true, expected = ''): Apply =>
  (draft, value) => {
    if (!isValid(value)) return `${value} is not ${expected}`
    draft.hostConfig[key] = [...(draft.hostConfig[key] ?? []), value]
    return undefined
  }

/**
 * A flag that takes one of a few modes. With `mayNameContainer`, it also accepts `container:NAME`.
 */
export const mode =
  (
    values: readonly string[],
    put: (draft: Draft, value: string) => void,
    mayNameContainer = false,
  ): Apply =>
  (draft, value) => {
    if (value === '') return undefined
    const namesContainer = mayNameContainer && set.containerInMode(value) !== undefined
    if (!values.includes(value) && !namesContainer)
      return `${value} is not one of ${values.join(', ')}`
    put(draft, value)
    return undefined
  }

export type DeviceKey =
  'BlkioDeviceReadBps' | 'BlkioDeviceWriteBps' | 'BlkioDeviceReadIOps' | 'BlkioDeviceWriteIOps'

export const addDeviceRate =
  (key: DeviceKey, parseRate: (rate: string) => number | undefined): Apply =>
  (draft, value) => {
    const [path, rateText] = splitOnce(value, ':')
    const rate = parseRate(rateText ?? '')
    if (!path.startsWith('/dev/') || rate === undefined) return `${value} is not /dev/…:rate`
    draft.hostConfig[key] = [...(draft.hostConfig[key] ?? []), { Path: path, Rate: rate }]
    return undefined
  }

/** Parses the rate of `--device-read-iops` and `--device-write-iops`: operations per second. */
export const parseIops = (rate: string): number | undefined => parseInteger(rate, 0, noMaximum)

export const weightDevice: Apply = (draft, value) => {
  const [path, weightText] = splitOnce(value, ':')
  const weight = parseInteger(weightText ?? '', 0, 1000)
  if (!path.startsWith('/dev/') || weight === undefined || (weight > 0 && weight < 10)) {
    return `${value} is not /dev/…:weight with a weight of 10 to 1000, or 0`
  }
  draft.hostConfig.BlkioWeightDevice = [
    ...(draft.hostConfig.BlkioWeightDevice ?? []),
    { Path: path, Weight: weight },
  ]
  return undefined
}

export const addHost: Apply = (draft, value) => {
  const [host, address] = splitOnce(value, ':')
  if (host === '' || address === undefined || !(isIp(address) || address === 'host-gateway')) {
    return `${value} is not host:address`
  }
  draft.hostConfig.ExtraHosts = [...(draft.hostConfig.ExtraHosts ?? []), value]
  return undefined
}

export const sysctl: Apply = (draft, value) => {
  const [key, setting] = splitOnce(value, '=')
  const isNamespaced =
    /^(kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced)|net\..+|fs\.mqueue\..+)$/
  if (setting === undefined || !isNamespaced.test(key)) {
    return `${value} is not key=value with a sysctl that can be set for one container`
  }
  draft.sysctls.push([key, setting])
  return undefined
}

export const addStorageOption: Apply = (draft, value) => {
  const [key, setting] = splitOnce(value, '=')
  if (setting === undefined) return `${value} is not key=value`
  draft.storageOptions.push([key, setting])
  return undefined
}

export const tmpfs: Apply = (draft, value) => {
  const [path, options] = splitOnce(value, ':')
  if (!path.startsWith('/')) return `${value}: expected an absolute path in the container`
  draft.tmpfs.push([path, options ?? ''])
  return undefined
}

export const linkLocal: Apply = (draft, value) => {
  if (!isIp(value)) return `${value} is not an address`
  draft.address.LinkLocalIPs = [...(draft.address.LinkLocalIPs ?? []), value]
  return undefined
}

export const isMac = (value: string): boolean => /^([0-9a-f]{2}[:-]){5}[0-9a-f]{2}$/i.test(value)
export const isDomain = (value: string): boolean =>
  value === '.' || (/[a-z]/i.test(value) && /^[a-z0-9]([a-z0-9.-]*[a-z0-9])?\.?$/i.test(value))
export const ifValid =
  (isValid: (value: string) => boolean) =>
  (value: string): string | undefined =>
    isValid(value) ? value : undefined
