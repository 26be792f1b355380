/** Reads the words after `docker network create`. Source: `docker network create --help` of Docker 20.10. */
import type { IpamRange, NetworkSpec } from '../../../base/units/container-spec.ts'
import { reservedLabelPrefix, toRecord } from './setters.ts'
import { splitOnce, isIp } from '../docker-values.ts'
import type { ContainerUnitSpec } from '../types.ts'
import { unknownValue } from '../syntax/words.ts'

const longNames: Readonly<Record<string, string>> = { '-d': '--driver', '-o': '--opt' }
const booleanFlags = ['--internal', '--ipv6', '--attachable']
const rangeFlags = ['--subnet', '--ip-range', '--gateway', '--aux-address']
const valueFlags = ['--driver', ...rangeFlags, '--opt', '--label']
/** Every engine has these networks. */
const builtInNames = ['bridge', 'default', 'host', 'none']

export const isNetworkName = (text: string): boolean => /^[a-zA-Z0-9][\w.-]{0,127}$/.test(text)

/** A network that a unit creates before it starts. */
export interface CreatedNetwork {
  readonly network: NetworkSpec
  /** If true, an existing network of this name is used even if its settings differ. */
  readonly acceptsExisting: boolean
}

export const createdNetworks = ({
  steps,
}: Pick<ContainerUnitSpec, 'steps'>): readonly CreatedNetwork[] =>
  steps.flatMap(({ action, ignoreFailure }) =>
    action.kind === 'create-network'
      ? { network: action.network, acceptsExisting: ignoreFailure }
      : [],
  )

type Flags = readonly (readonly [flag: string, value: string])[]

/** Returns the network, or the reason for refusing the command. */
export function parseNetworkCreate(words: readonly string[]): NetworkSpec | string {
  if (words.some((word) => word.includes(unknownValue))) {
    return 'a network cannot depend on the machine, on an instance or on an environment file'
  }
  const flags: [string, string][] = []
  const names: string[] = []
  for (let at = 0; at < words.length; at += 1) {
    const word = words[at] as string
    const [written, joined] = splitOnce(word, '=')
    const flag = longNames[written] ?? written
    if (!word.startsWith('-')) names.push(word)
    else if (booleanFlags.includes(word)) flags.push([word, ''])
    else if (!valueFlags.includes(flag)) return `${word}: this flag is not supported`
    else flags.push([flag, joined ?? words[++at] ?? ''])
  }
  const [name] = names
  if (name === undefined || names.length > 1) return 'expected the name of one network'
  if (!isNetworkName(name) || builtInNames.includes(name)) {
    return `${name} cannot be the name of a new network`
  }
  return toNetwork(name, flags)
}

function toNetwork(Name: string, flags: Flags): NetworkSpec | string {
  const valuesOf = (wanted: string): readonly string[] =>
    flags.flatMap(([flag, value]) => (flag === wanted ? [value] : []))
  const Driver = valuesOf('--driver').at(-1) ?? 'bridge'
  if (Driver === 'overlay') return 'the driver overlay needs Docker Swarm: leave out --driver'
  const reserved = valuesOf('--label').find((label) => label.startsWith(reservedLabelPrefix))
  if (reserved !== undefined) return `--label ${reserved}: this label is reserved for the agent`
  const ranges = readRanges(flags)
  if (typeof ranges === 'string') return ranges
  return {
    Name,
    Driver,
    Internal: valuesOf('--internal').length > 0,
    EnableIPv6: valuesOf('--ipv6').length > 0,
    Options: toRecord(valuesOf('--opt')),
    Labels: toRecord(valuesOf('--label')),
    IPAM: { Config: ranges },
  }
}

const isSubnet = (text: string): boolean => {
  const [address, bits = ''] = splitOnce(text, '/')
  return isIp(address) && /^\d{1,3}$/.test(bits)
}

/** `--ip-range`, `--gateway` and `--aux-address` belong to the `--subnet` before them. */
function readRanges(flags: Flags): IpamRange[] | string {
  const ranges: IpamRange[] = []
  for (const [flag, value] of flags) {
    if (!rangeFlags.includes(flag)) continue
    const expected = expectedForm(flag, value)
    if (expected !== undefined) return `${flag} ${value}: expected ${expected}`
    const range: IpamRange | undefined = flag === '--subnet' ? { Subnet: value } : ranges.pop()
    if (range === undefined) return `${flag}: write --subnet before it`
    if (flag === '--subnet') ranges.push(range)
    else if (flag === '--gateway') ranges.push({ ...range, Gateway: value })
    else if (flag === '--ip-range') ranges.push({ ...range, IPRange: value })
    else
      ranges.push({
        ...range,
        AuxiliaryAddresses: { ...range.AuxiliaryAddresses, ...toRecord([value]) },
      })
  }
  return ranges
}

/** Undefined if the value is valid. */
function expectedForm(flag: string, value: string): string | undefined {
  if (flag === '--gateway') return isIp(value) ? undefined : 'an address'
  if (flag === '--aux-address')
    return isIp(splitOnce(value, '=')[1] ?? '') ? undefined : 'NAME=ADDRESS'
  return isSubnet(value) ? undefined : 'a subnet, such as 10.5.0.0/24'
}
