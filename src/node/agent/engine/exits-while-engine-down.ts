/**
 * Detects containers that exit while their engine does not answer. The engine cannot report the exit, so the
 * unit would count as running until the engine is back. The agent therefore asks the kernel.
 */
import { describeError } from '../../../base/errors.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { Log } from '../../../ports/log.ts'

export interface ExitsWhileEngineDownOptions {
  readonly host: Pick<Host, 'containersWithProcesses'>
  readonly log: Log
  /** Called when the set of exited containers (`exited`) has changed. */
  readonly onChange: () => void
}

export class ExitsWhileEngineDown {
  readonly #options: ExitsWhileEngineDownOptions
  /**
   * True once the kernel's cgroups have shown one of our containers. Until then, a missing cgroup does not
   * prove that a container has exited.
   */
  #hasSeenCgroups = false
  /** The ids of the containers that have exited. */
  exited: ReadonlySet<string> = new Set()

  constructor(options: ExitsWhileEngineDownOptions) {
    this.#options = options
  }

  /** `running`: the ids of the containers that were running when the engine last answered. Never rejects. */
  async check(running: readonly string[]): Promise<void> {
    const { host, log, onChange } = this.#options
    if (running.length === 0) return
    try {
      const alive = await host.containersWithProcesses(running)
      this.#hasSeenCgroups ||= alive.size > 0
      const exited = this.#hasSeenCgroups ? running.filter((id) => !alive.has(id)) : []
      const isSame = exited.length === this.exited.size && exited.every((id) => this.exited.has(id))
      if (isSame) return
      this.exited = new Set(exited)
      onChange()
    } catch (error) {
      log.debug('cannot read the processes of containers', { cause: describeError(error) })
    }
  }
}
