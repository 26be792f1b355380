/** Reserves the host ports of containers, so that the kernel does not give them to outgoing connections. */
import { describeError } from '../../../base/errors.ts'
import type { AgentOptions } from '../agent-options.ts'

type HostPortsOptions = Pick<AgentOptions, 'host' | 'log'>

export class HostPorts {
  readonly #options: HostPortsOptions
  #hasWarned = false

  constructor(options: HostPortsOptions) {
    this.#options = options
  }

  /** Never rejects. */
  async reserve(ports: readonly number[]): Promise<void> {
    const { host, log } = this.#options
    if (ports.length === 0) return
    try {
      if ((await host.reservePorts(ports)) || this.#hasWarned) return
      this.#hasWarned = true
      log.warn(
        'units publish more than half of the ephemeral port range. An outgoing connection can take the port of a unit ' +
          'while that unit restarts. Next: publish ports below ip_local_port_range',
      )
    } catch (error) {
      log.debug('cannot reserve ports', { cause: describeError(error) })
    }
  }
}
