/** The address of a syslog server, in the format of the `syslog` setting. */

export interface SyslogServer {
  readonly protocol: 'udp' | 'tcp' | 'tls'
  readonly host: string
  readonly port: number
  /**
   * Only with `tls`: the SHA-256 of the server's certificate, in lower-case hex (RFC 5425, section 5.1). Without it,
   * a trusted CA must have issued the certificate for `host`.
   */
  readonly fingerprint?: string
  /** Not with `udp`: a newline ends each message. Without it, each message follows its length (RFC 6587, 3.4). */
  readonly framing?: 'newline'
}

const defaultPorts = { udp: 514, tcp: 514, tls: 6514 } as const

const urlPattern =
  /^(udp|tcp|tls):\/\/(?:([A-Za-z0-9][A-Za-z0-9.-]*)|\[([0-9A-Fa-f:]+)\])(?::(\d{1,5}))?(?:\?(.+))?$/

/** Parses `udp|tcp|tls://HOST[:PORT]`, with the options `?framing=newline&sha256=HEX`. Undefined if invalid. */
export function parseSyslogServer(url: string): SyslogServer | undefined {
  const [, scheme, name, ipv6, portText, query] = urlPattern.exec(url) ?? []
  const host = name ?? ipv6
  if (host === undefined) return undefined
  const protocol = scheme as SyslogServer['protocol']
  const port = portText === undefined ? defaultPorts[protocol] : Number(portText)
  if (port < 1 || port > 65_535) return undefined
  let server: SyslogServer = { protocol, host, port }
  for (const option of query?.split('&') ?? []) {
    // `openssl x509 -fingerprint` prints colons.
    const fingerprint = /^sha256=([0-9a-f]{64})$/.exec(
      option.replaceAll(':', '').toLowerCase(),
    )?.[1]
    if (fingerprint !== undefined && protocol === 'tls') server = { ...server, fingerprint }
    else if (option === 'framing=newline' && protocol !== 'udp')
      server = { ...server, framing: 'newline' }
    else return undefined
  }
  return server
}
