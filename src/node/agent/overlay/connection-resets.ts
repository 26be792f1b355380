/** Resets the connections to containers that are gone. `core/network/gone-containers.ts` decides when. */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import {
  GoneContainers,
  type GoneContainersInput,
  type Verdict,
} from '../../../core/network/gone-containers.ts'
import type { LocalView } from '../../../core/network/local-view.ts'
import { probeTimeoutMs } from '../../../core/network/paths.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { OverlayDevice } from '../../../ports/network/overlay.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'

/** Enough for a rack. If more machines are lost, they take turns. */
const probesAtOnceMax = 64
const retryPausesMs = [1000, 2000, 4000, 8000, 16_000, 32_000]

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
    const { machines, clock, signal, view, records } = this.#options
    if (signal.aborted || machines.revision === undefined) return
    const verdict = this.#containers.update({
      records: records(),
      machineOf: (id) => machines.get(id)?.value,
      view: view(),
      nowMs: clock.monotonicMs(),
    })
    if (verdict.gone.length > 0 || verdict.restarted.length > 0) void this.#carryOut(verdict)
    if (this.#containers.machinesToProbe.length > 0) this.#probeTask.request()
  }

  /** Never rejects. */
  async #carryOut({ gone, restarted }: Verdict, failures = 0): Promise<void> {
    const { overlay, clock, log, signal } = this.#options
    const pauseMs = retryPausesMs[failures]
    const willRetry = pauseMs !== undefined
    const [reset, check] = await Promise.allSettled([
      gone.length > 0 ? overlay.resetConnections(gone, willRetry) : Promise.resolve(),
      restarted.length > 0 ? overlay.checkConnections(restarted) : Promise.resolve(),
    ])
    const failure = [reset, check].find((each) => each.status === 'rejected')
    if (failure === undefined) return
    const cause = describeError(failure.reason)
    log.warn('cannot reset the connections to containers that are gone', { cause, willRetry })
    if (!willRetry) return
    await sleep(clock, pauseMs, signal)
    if (signal.aborted) return
    const left = this.#containers.revise({
      gone: reset.status === 'rejected' ? gone : [],
      restarted: check.status === 'rejected' ? restarted : [],
    })
    await this.#carryOut(left, failures + 1)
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
