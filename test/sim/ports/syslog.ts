/** A syslog server that keeps the messages that it receives. */
import type { SyslogServer } from '../../../src/base/logs/syslog.ts'
import type { Syslog, SyslogConnection } from '../../../src/ports/network/syslog.ts'

export class SimulatedSyslog implements Syslog {
  isUp = true
  readonly hosts: string[] = []
  readonly messages: string[] = []

  /** The messages without their headers. */
  get texts(): string[] {
    return this.messages.map((message) => message.replace(/^(\S+ ){7}/, ''))
  }

  async connect({ host }: SyslogServer): Promise<SyslogConnection> {
    this.#requireUp()
    this.hosts.push(host)
    return {
      send: async (messages) => {
        this.#requireUp()
        this.messages.push(...messages)
      },
    }
  }

  #requireUp(): void {
    if (!this.isUp) throw new Error('connection refused')
  }
}
