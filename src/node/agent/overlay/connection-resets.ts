/** Resets the connections to containers that are gone. `core/network/gone-containers.ts` decides when. */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { GoneContainers, type GoneContainersInput } from '../../../core/network/gone-containers.ts'
import type { LocalView } from '../../../core/network/local-view.ts'
import { probeTimeoutMs } from '../../../core/network/paths.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { OverlayDevice } from '../../../ports/network/overlay.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'

/** Enough for a rack. If more machines are lost, they take turns. */
const probesAtOnceMax = 64

interface ConnectionResetsOptions {
  readonly overlay: Pick<OverlayDevice, 'probe' | 'resetConnections' | 'checkConnections'>
  readonly machines: KnownMachines
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly view: () => LocalView
  readonly records: () => GoneContainersInput['records']
  readonly overlayAddressOf: (machine: string) => string | undefined
}

export class ConnectionResets {
  readonly #options: ConnectionResetsOptions
  readonly #containers = new GoneContainers()
  readonly #probeTask = new CoalescedTask(() => this.#probeLostMachines())

  constructor(options: ConnectionResetsOptions) {
    this.#options = options
  }

  /** Call this when the records or the machines have changed, and the kernel has the new rules. */
  refresh(): void {
    const { overlay, machines, clock, log, signal, view, records } = this.#options
    if (signal.aborted || machines.revision === undefined) return
    const { gone, restarted } = this.#containers.update({
      records: records(),
      machineOf: (id) => machines.get(id)?.value,
      view: view(),
      nowMs: clock.monotonicMs(),
    })
    const warn = (error: unknown): void =>
      log.warn('cannot reset the connections to containers that are gone', {
        cause: describeError(error),
      })
    if (gone.length > 0) overlay.resetConnections(gone).catch(warn)
    if (restarted.length > 0) overlay.checkConnections(restarted).catch(warn)
    if (this.#containers.machinesToProbe.length > 0) this.#probeTask.request()
  }

  async #probeLostMachines(): Promise<void> {
    const { overlay, clock, signal, overlayAddressOf } = this.#options
    if (signal.aborted) return
    const machines = this.#containers.machinesToProbe.slice(0, probesAtOnceMax)
    const pause = sleep(clock, probeTimeoutMs, signal)
    const probes = machines.map(async (machine) => {
      const address = overlayAddressOf(machine)
      const isAnswered = address !== undefined && (await overlay.probe(address, probeTimeoutMs))
      await pause
      this.#containers.noteProbe(machine, isAnswered)
    })
    await Promise.all(probes)
    this.refresh()
  }
}
