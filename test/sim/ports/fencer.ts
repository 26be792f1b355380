/**
 * The fencer of a simulated machine: the process that kills guarded containers when the agent stops extending their
 * deadline. It uses the state machine of the real fencer (`core/liveness/fencer.ts`). It keeps running when the agent's
 * process ends, and can kill containers while the engine is down.
 */
import type { SeededRandom } from '../../support/random.ts'
import { FencerState } from '../../../src/core/liveness/fencer.ts'
import { type Clock, type Timer, sleep } from '../../../src/ports/clock.ts'
import type { Fencer } from '../../../src/ports/host/fencer.ts'
import { SimulatedClock, type SimulatedTime } from './clock.ts'
import type { SimulatedEngine } from './engine/engine.ts'

/** The longest time that a message takes between the agent and the fencer. */
const pipeMsMax = 5

export class SimulatedFencer {
  readonly #time: SimulatedTime
  readonly #random: SeededRandom
  readonly #engine: SimulatedEngine
  readonly #clock: SimulatedClock
  #state = new FencerState()
  #timer: Timer | undefined
  /** Increases whenever the fencer crashes. */
  #epoch = 0
  /** The ids of the containers that are fenced because the deadline has passed, as of the fencer's last response. */
  fenced: ReadonlySet<string> = new Set()
  /** The number of containers that the fencer killed, for tests. */
  kills = 0
  /** How long the first request waits for the fencer's process. Later requests wait behind it. */
  startupMs = 0
  #started: Promise<void> | undefined
  /** Called with each id that the fencer kills. The id may be that of a host unit. */
  onKill: (id: string) => void = () => undefined

  constructor(time: SimulatedTime, random: SeededRandom, engine: SimulatedEngine, rate: number) {
    this.#time = time
    this.#random = random
    this.#engine = engine
    this.#clock = new SimulatedClock(time, random.fork(), { rate })
  }

  /**
   * Connects an agent's process to the fencer. `untilRunning` waits while that process is paused, and never resolves if
   * the process has ended.
   */
  connect(
    clock: Pick<Clock, 'monotonicMs'>,
    untilRunning: () => Promise<void>,
    isAlive = (): boolean => true,
  ): Fencer {
    return {
      extendIfRunning: async (sentMs) => {
        const nowMs = this.#clock.monotonicMs()
        if (!isAlive() || this.#state.nextActionMs(nowMs) === undefined) return
        const acknowledgedMs = nowMs + sentMs - clock.monotonicMs()
        this.#state.handle({ acknowledgedMs, guard: [], drop: [] }, nowMs)
        this.#applyDeadline()
      },
      send: async ({ acknowledgedMs, guard, drop }) => {
        const offsetMs =
          acknowledgedMs === undefined ? undefined : acknowledgedMs - clock.monotonicMs()
        const ownMs = offsetMs === undefined ? undefined : this.#clock.monotonicMs() + offsetMs
        const request = { acknowledgedMs: ownMs, guard: [...guard], drop: [...drop] }
        const epoch = this.#epoch
        if (this.startupMs > 0) {
          this.#started ??= sleep(this.#clock, this.startupMs)
          await this.#started
        }
        await this.#passPipe()
        // If the fencer or the agent's process ends before a request arrives, the request is never answered.
        if (epoch !== this.#epoch || !isAlive()) return new Promise(() => undefined)
        const response = this.#state.handle(request, this.#clock.monotonicMs())
        this.fenced = new Set(response.fenced.map(({ id }) => id))
        this.#applyDeadline()
        await this.#passPipe()
        await untilRunning()
        return response
      },
    }
  }

  setRate(rate: number): void {
    this.#clock.setRate(rate)
  }

  /**
   * The fencer's process ends, alone or with its machine. The next request starts a new fencer without any
   * state.
   */
  crash(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#state = new FencerState()
    this.#epoch += 1
  }

  #applyDeadline(): void {
    const nowMs = this.#clock.monotonicMs()
    for (const id of this.#state.takeActions(nowMs).kill) {
      if (this.#engine.running.some((each) => each.id === id)) this.kills += 1
      this.#engine.killContainer(id)
      this.onKill(id)
    }
    const nextMs = this.#state.nextActionMs(nowMs)
    this.#timer?.cancel()
    this.#timer =
      nextMs === undefined
        ? undefined
        : this.#clock.after(nextMs - nowMs, () => this.#applyDeadline())
  }

  #passPipe(): Promise<void> {
    return new Promise((resolve) =>
      this.#time.after(this.#random.fraction() * pipeMsMax, () => resolve()),
    )
  }
}
