/**
 * The cluster settings that an operator may change while the cluster runs. They are read and written as text.
 */
import { fromBase64, toHex, utf8 } from '../../base/encoding/bytes.ts'
import type { DnsChallengeSettings } from '../../base/network/lego.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { formatSubnet, isIn, parseSubnet, type Subnet } from '../../base/network/ipv4.ts'
import { parseSyslogServer } from '../../base/logs/syslog.ts'
import { textMax } from './fields.ts'
import type { ClusterSettingsRecord } from './schemas/cluster.ts'
import { isReservedPort } from '../../base/network/overlay.ts'
import type { ProxySettings } from '../../base/network/proxy.ts'
import { isAddressRange } from '../../base/network/address-range.ts'

/** The values of settings that no operator has set. */
export const defaults = {
  acmeDirectory: 'https://acme-v02.api.letsencrypt.org/directory',
  acmeDns: 'off',
  acmeDnsDomains: 'all',
  /** lego 5 has another command line. */
  acmeDnsImage: 'goacme/lego:v4.35.2',
  acmeDnsResolvers: 'system',
  acmeEmail: 'none',
  acmeRoot: 'public',
  /** The newest patch release. `docs/explanation/releases.md` asks for it before each release. */
  proxyImage: 'traefik:v3.7.13',
  proxyMachines: 'all',
  proxyPorts: '80,443',
  proxyReplicas: '2',
  proxyTrustedRanges: 'none',
  /** When many machines are lost, this many of their units start elsewhere each second. */
  replacementsPerSecond: 25,
  /** The same as kubelet's default. The remaining 15 % of a disk leaves space for several large images. */
  imageGcCeilingPercent: 85,
  /** The disk usage at which image GC stops. The gap to the ceiling avoids a cleanup after every pull. */
  imageGcFloorPercent: 75,
  /** The overlay's address range: it holds the subnets of 4,096 machines. The lowest subnets are used first. */
  overlayRange: '10.192.0.0/10',
  /** The quota for job results. It is small because a diskless member keeps all results in memory. */
  resultsQuotaMib: 2048,
  /** The quota for job tables: enough for eight tables of a million short rows. */
  tablesQuotaMib: 2048,
  /** The time within which a woken machine must become ready. A server's self-test can take minutes. */
  powerOnTimeoutSeconds: 300,
  /** Debian publishes a point release, with a new kernel, about every two months. */
  systemImageMaxAgeDays: 90,
} as const

/**
 * The bounds of `replacementsPerSecond`. Less than one replacement in ten seconds would be useless, and no
 * cluster can replace more than 10,000 units a second.
 */
const rateMin = 0.1
const rateMax = 10_000
/**
 * The largest allowed quota. It bounds the number of keys in the store, because each stored batch of job results needs
 * a key and may be as small as 128 KiB.
 */
const quotaMibRange = { min: 1, max: 16_384 }

export interface Setting {
  readonly name: string
  /** Describes the allowed values. */
  readonly values: string
  /** One line for `jangada cluster settings`. */
  readonly description: string
  readonly read: (settings: ClusterSettingsRecord) => string
  /** Undefined when `text` is not an allowed value. An empty string sets the default. */
  readonly withValue: (
    settings: ClusterSettingsRecord,
    text: string,
  ) => ClusterSettingsRecord | undefined
}

/**
 * The minimum of `image-gc-ceiling-percent`. Below this disk usage, the agent never removes images.
 */
export const imageGcCeilingPercentMin = 10
const ceilingPercentMax = 99
const floorPercentRange = { min: 0, max: ceilingPercentMax - 1 }

const oneOf = <const Word extends string>(words: readonly Word[], text: string): Word | undefined =>
  words.find((word) => word === text)

/** See `docs/how-to/boot.md` for these policies. `sticky`: an operator admits each machine once. */
const admissionPolicies = ['sticky', 'approve', 'auto'] as const
const publicStatusModes = ['full', 'counts', 'off'] as const
const bootNodeChoices = ['all', 'linked'] as const

/** RFC 1918 and RFC 6598. */
const isPrivate = ({ address, prefixLength }: Subnet): boolean =>
  ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10']
    .flatMap((each) => parseSubnet(each) ?? [])
    .some((each) => isIn(each, address) && each.prefixLength <= prefixLength)

const ceilingOf = ({
  imageGcCeilingPercent = defaults.imageGcCeilingPercent,
}: ClusterSettingsRecord) => imageGcCeilingPercent
const floorOf = ({ imageGcFloorPercent = defaults.imageGcFloorPercent }: ClusterSettingsRecord) =>
  imageGcFloorPercent

const idleSecondsRange = { min: 1, max: 7 * 86_400 }
const lostSecondsRange = { min: 10, max: 86_400 }
const powerOnTimeoutRange = { min: 10, max: 3600 }
const imageAgeRange = { min: 1, max: 36_500 }

/** Parses a whole number from `min` to `max`. Undefined for any other text. */
function wholeNumber(
  text: string,
  { min, max }: { readonly min: number; readonly max: number },
): number | undefined {
  const value = /^\d{1,9}$/.test(text) ? Number(text) : NaN
  return value >= min && value <= max ? value : undefined
}

/** The disk usage at which image garbage collection starts and stops; undefined when it is off. */
export function imageGcBounds(
  settings: ClusterSettingsRecord,
): { readonly ceilingPercent: number; readonly floorPercent: number } | undefined {
  const ceilingPercent = ceilingOf(settings)
  if (ceilingPercent === 'off') return undefined
  return { ceilingPercent, floorPercent: floorOf(settings) }
}

/** Where the cluster orders certificates. Undefined while ACME is off, or the settings are unknown. */
export function acmeDirectoryOf(
  settings: ClusterSettingsRecord | undefined,
): { readonly url: string; readonly isDefault: boolean } | undefined {
  const url = settings && (settings.acmeDirectory ?? defaults.acmeDirectory)
  if (url === undefined || url === 'off') return undefined
  return { url, isDefault: url === defaults.acmeDirectory }
}

/** Undefined while the DNS challenge is off. */
export function dnsChallengeOf(
  settings: ClusterSettingsRecord | undefined,
): DnsChallengeSettings | undefined {
  if (settings?.acmeDns === undefined) return undefined
  return {
    provider: settings.acmeDns,
    domains: settings.acmeDnsDomains?.split(','),
    resolvers: settings.acmeDnsResolvers?.split(',') ?? [],
    image: settings.acmeDnsImage ?? defaults.acmeDnsImage,
  }
}

export function proxySettingsOf(settings: ClusterSettingsRecord | undefined): ProxySettings {
  const { proxyImage, proxyMachines, proxyPorts, proxyReplicas } = { ...defaults, ...settings }
  const [http = 0, https = 0] = proxyPorts.split(',').map(Number)
  const machines = proxyMachines === 'all' ? undefined : proxyMachines
  return {
    image: proxyImage,
    ports: { http, https },
    replicas: Number(proxyReplicas),
    machines,
    trustedRanges: settings?.proxyTrustedRanges?.split(',') ?? [],
  }
}

const rangesCharactersMax = 4000
const areRanges = (text: string): boolean =>
  text.length <= rangesCharactersMax && text.split(',').every(isAddressRange)

function areProxyPorts(text: string): boolean {
  const ports = text.split(',').map((each) => wholeNumber(each, { min: 1, max: 65_535 }))
  const isFree = (port?: number): boolean => port !== undefined && !isReservedPort(port)
  return ports.length === 2 && ports[0] !== ports[1] && ports.every(isFree)
}

/** An error text when two settings contradict each other, although each of them is valid alone. */
export function findSettingsConflict(settings: ClusterSettingsRecord): string | undefined {
  if (settings.acmeRoot !== undefined && settings.acmeDirectory === undefined)
    return 'acme-root is only for an acme-directory of your own: set or reset both in one command'
  const bounds = imageGcBounds(settings)
  if (bounds === undefined || bounds.floorPercent < bounds.ceilingPercent) return undefined
  const { floorPercent: floor, ceilingPercent: ceiling } = bounds
  return (
    `image-gc-floor-percent=${floor} is not below ` +
    `image-gc-ceiling-percent=${ceiling}: set both in one command`
  )
}

const quotaSetting = (subject: 'results' | 'tables'): Setting =>
  numberSetting(`${subject}QuotaMib`, quotaMibRange, {
    name: `${subject}-quota-mib`,
    description: `MiB that the ${subject} of all jobs may take on the disk of each member`,
  })

/** A time that is off by default. The record lacks it then. */
const secondsOrOff = (
  field: 'powerCycleLostSeconds' | 'powerOffIdleSeconds',
  range: { readonly min: number; readonly max: number },
  texts: Pick<Setting, 'name' | 'description'>,
): Setting => ({
  ...texts,
  values: `${range.min} to ${range.max}, or off`,
  read: (settings) => String(settings[field] ?? 'off'),
  withValue: (settings, text) => {
    const { [field]: _before, ...others } = settings
    if (text === '' || text === 'off') return others
    const seconds = wholeNumber(text, range)
    return seconds === undefined ? undefined : { ...others, [field]: seconds }
  },
})

/** A setting that is stored as its text. The record lacks it while it has its default. */
const textSetting = (
  field: Extract<keyof typeof defaults, `${'acme' | 'proxy'}${string}`>,
  allowed: RegExp | ((text: string) => boolean),
  texts: Pick<Setting, 'name' | 'values' | 'description'> & Partial<Pick<Setting, 'read'>>,
): Setting => ({
  read: (settings) => settings[field] ?? defaults[field],
  withValue: (settings, text) => {
    const { [field]: _before, ...others } = settings
    if (text === '' || text === defaults[field]) return others
    const isAllowed = allowed instanceof RegExp ? allowed.test(text) : allowed(text)
    return isAllowed ? { ...others, [field]: text } : undefined
  },
  ...texts,
})

const numberSetting = (
  field: Extract<keyof typeof defaults, `${string}${'Percent' | 'Seconds' | 'Days' | 'Mib'}`>,
  range: { readonly min: number; readonly max: number },
  texts: Pick<Setting, 'name' | 'description'> & Partial<Pick<Setting, 'values'>>,
): Setting => ({
  values: `${range.min} to ${range.max}`,
  read: (settings) => String(settings[field] ?? defaults[field]),
  withValue: (settings, text) => {
    const value = wholeNumber(text || String(defaults[field]), range)
    return value === undefined ? undefined : { ...settings, [field]: value }
  },
  ...texts,
})

/** The beginning of the fingerprint that `openssl x509 -fingerprint` prints. It only tells roots apart in a table. */
const shortFingerprint = (pem: string): string =>
  toHex(sha1(fromBase64(pem.replaceAll(/-----.*?-----|\s/g, '')) ?? utf8(pem))).slice(0, 16)

const imagePattern = /^[a-z\d][\w./:@-]{0,254}$/

/** Traefik before 3.7 cannot serve the routes. Tags such as `v3` and `latest` may be new enough. */
function isProxyImage(text: string): boolean {
  const tag = /^[^@]*:([^/:@]+)(?:@|$)/.exec(text)?.[1] ?? ''
  return imagePattern.test(text) && !/^v?(?:[0-2]|3\.[0-6])(?:[.-]|$)/.test(tag)
}

const isListOf =
  (item: RegExp) =>
  (text: string): boolean =>
    text.length <= textMax && text.split(',').every((each) => item.test(each))

export const settingsList: readonly Setting[] = [
  textSetting('acmeDirectory', /^(?:off|https:\/\/[\w.:[\]-]{1,256}(?:\/[!-~]{0,256})?)$/, {
    name: 'acme-directory',
    values: 'an https URL, or off',
    description:
      "the CA that issues certificates for host names; using it agrees to the CA's terms",
  }),
  textSetting('acmeDns', /^[a-z][a-z\d-]{0,31}$/, {
    name: 'acme-dns',
    values: "lego's code for a DNS provider, or off",
    description:
      'provider for the DNS challenge, with its variables in the secret jangada-acme-dns',
  }),
  textSetting('acmeDnsDomains', isListOf(/^[a-z\d-]+(?:\.[a-z\d-]+)*$/), {
    name: 'acme-dns-domains',
    values: 'all, or domains such as example.com,example.org',
    description: 'domains whose host names use the DNS challenge',
  }),
  textSetting('acmeDnsImage', imagePattern, {
    name: 'acme-dns-image',
    values: 'an image of lego 4.35, with sh and awk',
    description: 'image of the job that answers the DNS challenge',
  }),
  textSetting('acmeDnsResolvers', isListOf(/^[\w.-]+(?::\d{1,5})?$/), {
    name: 'acme-dns-resolvers',
    values: 'system, or HOST[:PORT] with commas',
    description: 'resolvers with which that job finds the zone that the CA sees',
  }),
  textSetting('acmeEmail', /^[\w.+'-]{1,64}@[\w.-]{1,253}$/, {
    name: 'acme-email',
    values: 'an e-mail address, or none',
    description: 'the contact address that this CA gets',
  }),
  textSetting('acmeRoot', /^-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----\s*$/, {
    name: 'acme-root',
    values: 'one certificate as PEM text, or public',
    description: "the root certificate with which the HTTPS of this CA's directory is verified",
    read: ({ acmeRoot }) =>
      acmeRoot === undefined ? defaults.acmeRoot : `sha1:${shortFingerprint(acmeRoot)}`,
  }),
  {
    name: 'admission',
    values: admissionPolicies.join(', '),
    description: 'how a machine that boots over the network is admitted',
    read: ({ admission }) => admission,
    withValue: (settings, text) => {
      const admission = oneOf(admissionPolicies, text === '' ? 'sticky' : text)
      return admission === undefined ? undefined : { ...settings, admission }
    },
  },
  {
    name: 'boot-nodes',
    values: bootNodeChoices.join(', '),
    description:
      'nodes that boot other machines: only those given a boot interface with --link (linked), ' +
      'or also netbooted machines with a disk (all)',
    read: ({ bootNodes = 'all' }) => bootNodes,
    withValue: (settings, text) => {
      const bootNodes = oneOf(bootNodeChoices, text === '' ? 'all' : text)
      return bootNodes === undefined ? undefined : { ...settings, bootNodes }
    },
  },
  {
    name: 'etcd',
    values: 'off, local, tls',
    description:
      "etcd's APIs on ports 2379 and 4001: for all processes of each machine (local), " +
      'or for clients with a token (tls)',
    read: ({ etcd = 'off' }) => etcd,
    withValue: (settings, text) => {
      const { etcd: _before, ...others } = settings
      if (text === 'local' || text === 'tls') return { ...others, etcd: text }
      return text === '' || text === 'off' ? others : undefined
    },
  },
  {
    name: 'host-units',
    values: 'off, on',
    description:
      'whether units that are not containers may run, as root under the systemd of their machine',
    read: ({ hostUnits }) => (hostUnits === true ? 'on' : 'off'),
    withValue: (settings, text) => {
      const { hostUnits: _before, ...others } = settings
      if (text === 'on') return { ...others, hostUnits: true }
      return text === '' || text === 'off' ? others : undefined
    },
  },
  {
    name: 'image-gc-ceiling-percent',
    values: `${imageGcCeilingPercentMin} to ${ceilingPercentMax}, or off`,
    description:
      'percent of the disk in use at which the agent starts to remove images that no unit needs',
    read: (settings) => String(ceilingOf(settings)),
    withValue: (settings, text) => {
      const bounds = { min: imageGcCeilingPercentMin, max: ceilingPercentMax }
      const ceiling =
        text === 'off' ? text : wholeNumber(text || String(defaults.imageGcCeilingPercent), bounds)
      return ceiling === undefined ? undefined : { ...settings, imageGcCeilingPercent: ceiling }
    },
  },
  numberSetting('imageGcFloorPercent', floorPercentRange, {
    name: 'image-gc-floor-percent',
    values: `0 to ${floorPercentRange.max}, below the ceiling`,
    description: 'percent of the disk in use at which the agent stops removing images',
  }),
  {
    name: 'netboot-disks',
    values: 'admitted, all',
    description:
      'which netbooted machines may use an empty disk: those admitted with --disk, or all',
    read: ({ netbootDisks = 'admitted' }) => netbootDisks,
    withValue: (settings, text) => {
      const { netbootDisks: _before, ...others } = settings
      if (text === 'all') return { ...others, netbootDisks: text }
      return text === '' || text === 'admitted' ? others : undefined
    },
  },
  {
    name: 'overlay-range',
    values: 'a private subnet from /8 to /20',
    description: 'addresses of containers in the overlay network; each machine takes a /22',
    read: ({ overlayRange = defaults.overlayRange }) => overlayRange,
    withValue: (settings, text) => {
      const range = parseSubnet(text === '' ? defaults.overlayRange : text)
      const isAllowed = range !== undefined && range.prefixLength <= 20 && isPrivate(range)
      return isAllowed ? { ...settings, overlayRange: formatSubnet(range) } : undefined
    },
  },
  secondsOrOff('powerCycleLostSeconds', lostSecondsRange, {
    name: 'power-cycle-lost-seconds',
    description: 'time after which a lost machine is power-cycled by its BMC',
  }),
  secondsOrOff('powerOffIdleSeconds', idleSecondsRange, {
    name: 'power-off-idle-seconds',
    description: 'time after which a machine without units is switched off',
  }),
  numberSetting('powerOnTimeoutSeconds', powerOnTimeoutRange, {
    name: 'power-on-timeout-seconds',
    description:
      'time in which a woken machine must become ready; otherwise another machine is woken',
  }),
  numberSetting('systemImageMaxAgeDays', imageAgeRange, {
    name: 'system-image-max-age-days',
    description: 'age of a running system image at which an alert fires',
  }),
  // These five become part of the proxy's unit file, so their checks must be strict.
  textSetting('proxyImage', isProxyImage, {
    name: 'proxy-image',
    values: 'an image of Traefik 3.7+, with wget',
    description: 'image of the proxy that serves host names',
  }),
  textSetting('proxyMachines', /^(?:all|\w[\w.-]{0,63}=[\w.-]{1,64})$/, {
    name: 'proxy-machines',
    values: 'all, or LABEL=VALUE',
    description: 'machines that may run the proxy, and so get the keys of certificates',
  }),
  textSetting('proxyPorts', areProxyPorts, {
    name: 'proxy-ports',
    values: 'two ports, such as 8080,8443',
    description: 'ports of all machines on which the proxy serves HTTP and HTTPS',
  }),
  textSetting('proxyReplicas', /^(?:[1-9]\d?|100)$/, {
    name: 'proxy-replicas',
    values: '1 to 100',
    description: 'number of proxies, if the cluster has that many machines',
  }),
  textSetting('proxyTrustedRanges', areRanges, {
    name: 'proxy-trusted-ranges',
    values: 'none, or ranges with commas',
    description: 'addresses of load balancers and CDNs whose X-Forwarded-For the proxy believes',
  }),
  {
    name: 'replacements-per-second',
    values: `${rateMin} to ${rateMax}`,
    description:
      'maximum number of units rescheduled per second when many machines are lost within a minute',
    read: ({ replacementsPerSecond = defaults.replacementsPerSecond }) =>
      String(replacementsPerSecond),
    withValue: (settings, text) => {
      if (text === '') {
        return { ...settings, replacementsPerSecond: defaults.replacementsPerSecond }
      }
      const rate = /^\d{1,6}(\.\d{1,3})?$/.test(text) ? Number(text) : NaN
      return rate >= rateMin && rate <= rateMax
        ? { ...settings, replacementsPerSecond: rate }
        : undefined
    },
  },
  quotaSetting('results'),
  {
    name: 'status',
    values: publicStatusModes.join(', '),
    description: 'what the status page shows without a credential',
    read: ({ status }) => status,
    withValue: (settings, text) => {
      const status = oneOf(publicStatusModes, text === '' ? 'full' : text)
      return status === undefined ? undefined : { ...settings, status }
    },
  },
  {
    name: 'syslog',
    values:
      'off, udp://HOST[:PORT], tcp://HOST[:PORT][?framing=newline], tls://HOST[:PORT][?sha256=FINGERPRINT]',
    description: 'syslog server to which every machine sends the output of its units',
    read: ({ syslog = 'off' }) => syslog,
    withValue: (settings, text) => {
      const { syslog: _before, ...others } = settings
      if (text === '' || text === 'off') return others
      return parseSyslogServer(text) === undefined ? undefined : { ...others, syslog: text }
    },
  },
  quotaSetting('tables'),
]
