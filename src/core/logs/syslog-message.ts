/** Formats messages of the syslog protocol, RFC 5424. */

export interface SyslogMessage {
  readonly severity: keyof typeof severities
  /** µs since 1970. */
  readonly timeUs: number
  readonly hostname: string
  readonly appName: string
  /** Empty if there is none. */
  readonly processId: string
  readonly text: string
}

/** Docker's syslog driver also uses the facility `daemon`, with `info` for stdout and `err` for stderr. */
const daemonFacility = 3
const severities = { error: 3, warning: 4, info: 6 } as const

/** A field of the header has only printable ASCII characters, and `-` means that it is absent (section 6). */
const headerField = (text: string, lengthMax: number): string =>
  text.slice(0, lengthMax).replaceAll(/[^!-~]/g, '_') || '-'

/**
 * Returns the message without framing. It omits the byte order mark, as section 6.4 allows, because common servers
 * would write the mark to their files.
 */
export function formatSyslogMessage(message: SyslogMessage): string {
  const { severity, timeUs, hostname, appName, processId, text } = message
  const seconds = new Date(Math.floor(timeUs / 1000)).toISOString().slice(0, -'.000Z'.length)
  const time = `${seconds}.${String(timeUs % 1e6).padStart(6, '0')}Z`
  const sender = `${headerField(hostname, 255)} ${headerField(appName, 48)} ${headerField(processId, 128)}`
  return `<${daemonFacility * 8 + severities[severity]}>1 ${time} ${sender} - - ${text}`
}
