/** Connections to syslog servers. */
import type { SyslogServer } from '../../base/logs/syslog.ts'

export interface Syslog {
  /**
   * Rejects when the server cannot be reached in time, closes the connection at once, or has a certificate that is not
   * trusted. The connection closes when `signal` aborts.
   */
  connect(server: SyslogServer, signal: AbortSignal): Promise<SyslogConnection>
}

export interface SyslogConnection {
  /**
   * Adds the framing to each message and sends it. Resolves when the server's machine has acknowledged the messages
   * over TCP, or has not refused them over UDP. Syslog itself has no acknowledgements, so the server may still lose
   * them. After a rejection, the server may have some of the messages.
   */
  send(messages: readonly string[]): Promise<void>
}
