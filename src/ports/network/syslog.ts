/** Connections to syslog servers. */
import type { SyslogServer } from '../../base/logs/syslog.ts'

export interface Syslog {
  /**
   * Rejects when the server cannot be reached in time, or when its certificate is not trusted. The connection closes
   * when `signal` aborts.
   */
  connect(server: SyslogServer, signal: AbortSignal): Promise<SyslogConnection>
}

export interface SyslogConnection {
  /**
   * Adds the framing to each message and sends it. Resolves when the kernel has accepted the messages. The protocol has
   * no acknowledgements, so they may still be lost. Rejects when the connection has broken.
   */
  send(messages: readonly string[]): Promise<void>
}
