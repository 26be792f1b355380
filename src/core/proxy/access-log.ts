/** Traefik's access log: its options, its rotation, and the lines that people get. */
import type { OutputLine } from '../../base/logs/output-lines.ts'
import { containerNameOf } from '../../base/units/container-name.ts'
import type { EndpointRecord } from '../records/schemas/overlay.ts'
import { parseRouterName } from './names.ts'

/** In the proxy's container. The name is a link to the newest file, and the signal makes Traefik open it again. */
export const accessLogFile = {
  directory: '/var/log/jangada',
  name: 'access.log',
  reopenSignal: 'SIGUSR1',
} as const

const mebibyte = 1024 * 1024
const rotateAtBytes = 4 * mebibyte
/** The kernel enforces this, so it also holds while the node is down. Traefik serves requests that it cannot log. */
export const accessLogFileBytesMax = 8 * mebibyte
/** Of all files but the newest. */
const keptBytesMax = 24 * mebibyte
/** A longer field is cut. */
const fieldLengthMax = 1000

/** Traefik logs no headers unless it is told to. */
const fields = [
  'StartUTC',
  'Duration',
  'ClientHost',
  'RequestMethod',
  'RequestHost',
  'RequestPath',
  'DownstreamStatus',
  'RouterName',
  'ServiceURL',
] as const
type Entry = Partial<Record<(typeof fields)[number], unknown>>

export const accessLogOptions: readonly string[] = [
  `--accesslog.filepath=${accessLogFile.directory}/${accessLogFile.name}`,
  '--accesslog.format=json --accesslog.fields.defaultmode=drop',
  ...fields.map((name) => `--accesslog.fields.names.${name}=keep`),
]

/**
 * The end of a server's URL. Traefik does not send a fragment, but logs it. So a line names its container even after
 * another one has got the address.
 */
export const fragmentOf = ({ unit, containerId }: EndpointRecord): string =>
  `#${encodeURIComponent(unit)}/${containerId}`

/** Says which file the proxies should write, and which ones must go. `files` has the oldest first. */
export function planRotation(
  files: readonly { readonly number: number; readonly bytes: number }[],
): { readonly current: number; readonly expired: readonly number[] } {
  const newest = files.at(-1) ?? { number: 1, bytes: 0 }
  const current = newest.bytes < rotateAtBytes ? newest.number : newest.number + 1
  const expired: number[] = []
  let keptBytes = 0
  for (const { number, bytes } of files.toReversed()) {
    // A proxy could empty its files, and so multiply them.
    if (number !== current) keptBytes += Math.max(bytes, rotateAtBytes)
    if (keptBytes > keptBytesMax) expired.push(number)
  }
  return { current, expired }
}

export interface AccessLogId {
  readonly host: string
  /** If set, only the requests from the times when the name had this owner. */
  readonly owner?: string
}

/** The lines of `text` that belong to the log. It parses no JSON, so other names' requests cost little. */
export function entriesOf(text: string, { host, owner }: AccessLogId): string[] {
  const hint = encodeURIComponent(host)
  if (!text.includes(hint)) return []
  return text.split('\n').filter((line) => {
    // The rest of an entry that was too long is no entry.
    if (!line.startsWith('{')) return false
    // No client can write this, because quotes in a value are escaped.
    const name = /"RouterName":"([^"]*)"/.exec(line)?.[1]
    const route = name?.includes(hint) === true ? parseRouterName(name) : undefined
    return route?.host === host && route.owner === (owner ?? route.owner)
  })
}

/** The line has the time at which the response ended. Undefined for an entry that was not written completely. */
export function lineOfEntry(json: string): OutputLine | undefined {
  const entry = parseEntry(json)
  const [, second, fraction = ''] = /^(.{19})(?:\.(\d{1,9}))?Z$/.exec(textOf(entry.StartUTC)) ?? []
  const durationNs = Number.parseInt(textOf(entry.Duration), 10)
  const afterNs = Number(fraction.padEnd(9, '0')) + Math.max(0, durationNs)
  const timeUs = Date.parse(`${second}Z`) * 1000 + Math.floor(afterNs / 1000)
  if (!Number.isSafeInteger(timeUs) || timeUs < 0) return undefined
  const [path = ''] = textOf(entry.RequestPath).split(/[?#]/, 1)
  const words = [
    // Behind a trusted proxy, this is a list, whose beginning the client may have chosen.
    textOf(entry.ClientHost).slice(-fieldLengthMax).replaceAll(' ', ''),
    textOf(entry.RequestMethod),
    textOf(entry.RequestHost) + path,
    textOf(entry.DownstreamStatus),
    `${Math.round(durationNs / 1e6)}ms`,
    ...containerOf(textOf(entry.ServiceURL)),
  ]
  return { timeUs, serial: afterNs % 1000, stream: 'stdout', text: words.map(wordOf).join(' ') }
}

function parseEntry(json: string): Entry {
  try {
    return (JSON.parse(json) as Entry | null) ?? {}
  } catch {
    return {}
  }
}

const textOf = (value: unknown): string =>
  typeof value === 'string' || typeof value === 'number' ? String(value) : ''

/** Both are empty if the proxy has answered by itself. */
function containerOf(url: string): readonly [name: string, id: string] {
  const [unit = '', id = ''] = url.split('#')[1]?.split('/') ?? []
  try {
    return [containerNameOf(decodeURIComponent(unit)), id]
  } catch {
    return ['', id]
  }
}

/** A client must not be able to add a column or a line, or to control a terminal. */
function wordOf(text: string): string {
  if (text === '') return '-'
  const start = text.slice(0, fieldLengthMax).toWellFormed()
  const word = start.replaceAll(/[^!-~]+/g, (others) => encodeURIComponent(others))
  return text.length > fieldLengthMax ? `${word}…` : word
}
