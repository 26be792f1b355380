/**
 * The one loop that keeps the kernel's network as this machine needs it, whatever other programs change. It restores IP
 * forwarding. Its listeners compare and restore the rest: the overlay, the floating addresses, and the firewall of
 * containers. A check starts several programs, so it follows the kernel's notifications.
 */
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../base/errors.ts'
import type { ActiveCondition } from '../../core/conditions/active-condition.ts'
import {
  afterFailure,
  type SetupState,
  setupCondition,
} from '../../core/conditions/network-unavailable.ts'
import { type Timer, untilTickMs } from '../../ports/clock.ts'
import type { KernelNetwork } from '../../ports/network/kernel-network.ts'
import type { RetryContext } from './retry.ts'

/** For the changes that the kernel does not announce. */
const quietPeriodMs = 15_000
/** After a change or a failure. Most changes are harmless: each container causes some. */
const busyPeriodMs = 5000
/**
 * The repair of a loss is checked after this time, because a restart of a firewall flushes twice. Further losses wait
 * for that check, which bounds a fight with another program.
 */
const lossPauseMs = 1000

export interface KernelChecksOptions extends Pick<RetryContext, 'clock' | 'log' | 'signal'> {
  readonly kernelNetwork: KernelNetwork
  readonly facts: { readonly name: string }
  /** The addresses at which this machine may get packets for containers. */
  readonly addresses: () => readonly string[]
  readonly onKernelChange: () => void
}

export class KernelChecks {
  /** Called at each check. The loop waits for none, so that a program that hangs delays no other repair. */
  readonly listeners = new Set<() => void>()
  readonly #options: KernelChecksOptions
  readonly #forwardingTask = new CoalescedTask(() => this.#restoreForwarding())
  #forwarding: SetupState = { kind: 'unknown' }
  /**
   * Docker sets the policy of FORWARD to DROP only if it switches forwarding on itself. A node that came first would
   * turn the machine into an open router.
   */
  #hasDockerStarted = false
  /** `atMs` is monotonic. */
  #next: { readonly atMs: number; readonly timer: Timer } | undefined
  /** Whether something was lost since the last check, and whether that check has followed a loss. */
  #hasLoss = false
  #hadLoss = false

  constructor(options: KernelChecksOptions) {
    this.#options = options
  }

  /** Works until the signal aborts. */
  start(): void {
    const { kernelNetwork, clock, log, signal, onKernelChange } = this.#options
    signal.addEventListener('abort', () => this.#next?.timer.cancel(), { once: true })
    this.#checkWithin(untilTickMs(clock, quietPeriodMs))
    try {
      kernelNetwork.watch((change) => {
        onKernelChange()
        if (change === 'loss') this.#onLoss()
        else this.#checkWithin(untilTickMs(clock, busyPeriodMs))
      })
    } catch (error) {
      log.info("cannot watch the kernel's rules and routes", { cause: describeError(error) })
    }
  }

  /** Another engine switches forwarding on only for its first container. */
  onEngineConnected(isDocker: boolean): void {
    this.#hasDockerStarted = isDocker
    if (isDocker) this.#forwardingTask.request()
    else this.#forwarding = { kind: 'done' }
  }

  condition(previous: readonly ActiveCondition[]): ActiveCondition | undefined {
    return setupCondition('ForwardingOff', this.#forwarding, previous, this.#options.facts.name)
  }

  #onLoss(): void {
    this.#hasLoss = true
    if (!this.#hadLoss) this.#checkWithin(0)
  }

  #checkWithin(delayMs: number): void {
    const { clock, signal } = this.#options
    const atMs = clock.monotonicMs() + delayMs
    if (signal.aborted || atMs >= (this.#next?.atMs ?? Infinity)) return
    this.#next?.timer.cancel()
    this.#next = { atMs, timer: clock.after(delayMs, () => this.#check()) }
  }

  #check(): void {
    this.#next = undefined
    this.#hadLoss = this.#hasLoss
    this.#hasLoss = false
    this.#checkWithin(this.#hadLoss ? lossPauseMs : untilTickMs(this.#options.clock, quietPeriodMs))
    if (this.#hasDockerStarted) this.#forwardingTask.request()
    for (const listener of this.listeners) listener()
  }

  async #restoreForwarding(): Promise<void> {
    const { kernelNetwork, addresses, clock, log } = this.#options
    try {
      if (await kernelNetwork.restoreForwarding(addresses()))
        log.warn('another program has switched IP forwarding off; it is on again')
      this.#forwarding = { kind: 'done' }
    } catch (error) {
      if (this.#forwarding.kind !== 'failing')
        log.warn('cannot switch IP forwarding on', { cause: describeError(error) })
      this.#forwarding = afterFailure(this.#forwarding, clock.monotonicMs())
      this.#checkWithin(untilTickMs(clock, busyPeriodMs))
    }
  }
}
