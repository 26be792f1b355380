/**
 * Virtual time. The simulation never waits: it runs the next event immediately. The same seed always gives
 * the same history. Events that are due in the same microsecond run in an order that the seed determines, and
 * all promises that an event resolves are handled before the next event runs.
 */
import { assert } from '../../../src/base/assert.ts'
import type { SeededRandom } from '../../support/random.ts'
import type { Clock, Timer } from '../../../src/ports/clock.ts'

/** An event in the queue, and the timer that cancels it. */
class Event implements Timer {
  dueUs: number
  /** Whether `SimulatedTime.skip` shortens the wait. */
  readonly isLong: boolean
  readonly order: number
  readonly sequence: number
  /** Undefined after `cancel`. */
  fire: (() => void) | undefined

  constructor(dueUs: number, isLong: boolean, order: number, sequence: number, fire: () => void) {
    this.dueUs = dueUs
    this.isLong = isLong
    this.order = order
    this.sequence = sequence
    this.fire = fire
  }

  cancel(): void {
    this.fire = undefined
  }
}

/** Skipped time counts for a process's timers of at least this length. Shorter ones belong to heartbeats and retries. */
const longTimerMsMin = 5000
/** After a skip, long timers wait this long, so that a call that was on its way is answered before its timeout. */
export const afterSkipMs = 200

/**
 * The event queue of a simulated cluster. It keeps the true time: the simulated time without clock errors. Nodes see
 * only the time of their own `SimulatedClock`. Times are whole microseconds, so that sums are exact.
 */
export class SimulatedTime {
  readonly #random: SeededRandom
  readonly #heap: Event[] = []
  #nowUs = 0
  #sequence = 0
  #skippedMs = 0

  constructor(random: SeededRandom) {
    this.#random = random
  }

  get nowMs(): number {
    return this.#nowUs / 1000
  }

  /** The sum of all skips, which `nowMs` does not include. */
  get skippedMs(): number {
    return this.#skippedMs
  }

  /** The true time of day. */
  get wallMs(): number {
    return wallMsAtZero + this.#skippedMs + Math.floor(this.nowMs)
  }

  /**
   * Lets idle time pass without simulating it. Wall clocks and `uptimeMs` jump, and `monotonicMs` does not. Each long timer
   * that comes due meanwhile fires once, in order. Short timers and messages keep their delays.
   */
  skip(ms: number): void {
    assert(Number.isSafeInteger(ms) && ms >= 0, 'a skip is a whole number of milliseconds')
    this.#skippedMs += ms
    const events = this.#heap.splice(0).filter(({ fire }) => fire !== undefined)
    let earliestUs = this.#nowUs + afterSkipMs * 1000
    for (const event of events.toSorted((a, b) => a.dueUs - b.dueUs)) {
      if (event.isLong && event.dueUs > earliestUs) {
        event.dueUs = Math.max(earliestUs, event.dueUs - ms * 1000)
        earliestUs += 1
      }
      push(this.#heap, event)
    }
  }

  /** The number of events that are not cancelled. */
  get pending(): number {
    return this.#heap.reduce((count, event) => count + (event.fire === undefined ? 0 : 1), 0)
  }

  /** Calls `fire` once, `delayMs` of true time from now, rounded up to a microsecond. See `skip` for `isLong`. */
  after(delayMs: number, fire: () => void, options?: { readonly isLong: boolean }): Timer {
    assert(!Number.isNaN(delayMs), 'a delay is a number')
    const delayUs = Math.ceil(Math.max(0, delayMs) * 1000)
    this.#sequence += 1
    const dueUs = this.#nowUs + delayUs
    const isLong = options?.isLong ?? false
    const event = new Event(dueUs, isLong, this.#random.uint32() | 0, this.#sequence, fire)
    push(this.#heap, event)
    return event
  }

  /** Runs everything that is due within `ms`, and advances the time by exactly `ms`. */
  async runFor(ms: number): Promise<void> {
    const endUs = this.#nowUs + Math.ceil(ms * 1000)
    await this.#run(() => false, endUs)
    this.#nowUs = endUs
  }

  /** Runs until `condition` holds. Returns false if it does not hold within `limitMs` of true time. */
  async runUntil(condition: () => boolean, limitMs: number): Promise<boolean> {
    const endUs = this.#nowUs + Math.ceil(limitMs * 1000)
    const holds = await this.#run(condition, endUs)
    if (!holds) this.#nowUs = endUs
    return holds
  }

  /**
   * Runs the events that are due up to `endUs` until `condition` holds, and checks `condition` before each
   * event. Resolves to true when it held.
   */
  #run(condition: () => boolean, endUs: number): Promise<boolean> {
    const { promise, resolve, reject } = Promise.withResolvers<boolean>()
    const runTurn = (): void => {
      try {
        for (let count = 0; count < eventsPerTurn; count += 1) {
          if (condition()) return resolve(true)
          if (this.#nextDueUs() > endUs) return resolve(false)
          this.#fireNext()
          runMicrotasks()
        }
        setImmediate(runTurn)
      } catch (error) {
        reject(error)
      }
    }
    setImmediate(runTurn)
    return promise
  }

  #fireNext(): void {
    const event = pop(this.#heap)
    assert(event?.fire !== undefined && event.dueUs >= this.#nowUs, 'time never goes back')
    this.#nowUs = event.dueUs
    event.fire()
  }

  /** Runs until `promise` settles, for at most `limitMs` of true time, and returns its outcome. */
  async runUntilSettled<T>(promise: Promise<T>, limitMs: number): Promise<T> {
    let settled = false
    const mark = (): void => {
      settled = true
    }
    promise.then(mark, mark)
    const done = await this.runUntil(() => settled, limitMs)
    assert(done, `the promise settles within ${limitMs} ms of simulated time`)
    return promise
  }

  #nextDueUs(): number {
    while (this.#heap[0] !== undefined && this.#heap[0].fire === undefined) pop(this.#heap)
    return this.#heap[0]?.dueUs ?? Infinity
  }
}

/**
 * Resolves after all promises that can settle have settled. Nothing in the simulation waits for real I/O, so one
 * turn of the event loop is enough.
 */
export const settlePromises = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/**
 * Runs all pending promise callbacks, including any that are queued meanwhile, and reports unhandled rejections. Node
 * itself calls `_tickCallback` between two timers. A call from inside a promise callback does nothing.
 *
 * Node has deprecated this function without a replacement. The simulation still uses it, because waiting for
 * `process.nextTick` after each event takes a tenth of an idle simulation's time.
 */
export const runMicrotasks = Reflect.get(process, '_tickCallback') as () => void

const resolved = Promise.resolve()

/** After this many events, Node gets a real turn of its event loop, in which it can handle signals. */
const eventsPerTurn = 1024

export interface SimulatedClockOptions {
  /** Local milliseconds per true millisecond; 1.01 is a clock that runs 1 % fast. */
  readonly rate?: number
  /** The value of `wallMs` at true time zero. */
  readonly wallMsAtZero?: number
  /** The longest time by which a timer may fire late, as on a busy machine. The seed determines each delay. */
  readonly timerLatenessMsMax?: number
}

/** 2026-01-01. Any date works, as long as every run uses the same one. */
export const wallMsAtZero = 1_767_225_600_000

/** A timer of one process. `dueMs` is the time on that process's clock: `uptimeMs` for a long timer. */
class ProcessTimer implements Timer {
  readonly dueMs: number
  readonly isLong: boolean
  /** Undefined after `cancel`. */
  fire: (() => void) | undefined
  event: Timer | undefined

  constructor(dueMs: number, isLong: boolean, fire: () => void) {
    this.dueMs = dueMs
    this.isLong = isLong
    this.fire = fire
  }

  cancel(): void {
    this.fire = undefined
    this.event?.cancel()
  }
}

/** The clocks of one process. A new process on the same machine gets a new `SimulatedClock`. */
export class SimulatedClock implements Clock {
  readonly #time: SimulatedTime
  readonly #random: SeededRandom
  #rate: number
  /** The clock's reading when `#rate` took effect, and the true time at that moment. */
  #rateSinceMs = 0
  #rateSinceTrueMs: number
  readonly #timerLatenessMsMax: number
  #wallOffsetMs: number
  readonly #skippedBeforeMs: number
  #state: 'running' | 'paused' | 'stopped' = 'running'
  /** Timers that came due during a pause; they fire when it ends. */
  #overdue: ProcessTimer[] = []

  constructor(time: SimulatedTime, random: SeededRandom, options: SimulatedClockOptions = {}) {
    this.#time = time
    this.#random = random
    this.#rate = options.rate ?? 1
    assert(this.#rate > 0, 'a clock runs forward')
    this.#rateSinceTrueMs = time.nowMs
    this.#timerLatenessMsMax = options.timerLatenessMsMax ?? 0
    this.#skippedBeforeMs = time.skippedMs
    this.#wallOffsetMs =
      (options.wallMsAtZero ?? wallMsAtZero) + time.skippedMs + time.nowMs * this.#rate
  }

  monotonicMs(): number {
    return this.#rateSinceMs + (this.#time.nowMs - this.#rateSinceTrueMs) * this.#rate
  }

  /** `monotonicMs` and the time that was skipped. */
  uptimeMs(): number {
    return this.monotonicMs() + (this.#time.skippedMs - this.#skippedBeforeMs)
  }

  /** Never negative, because the kernel accepts no time before 1970. */
  wallMs(): number {
    return Math.max(0, Math.floor(this.#wallOffsetMs + this.uptimeMs()))
  }

  after(delayMs: number, fire: () => void): Timer {
    if (this.#state === 'stopped') return { cancel: () => undefined }
    const isLong = delayMs >= longTimerMsMin
    const timer = new ProcessTimer(this.#readMs(isLong) + Math.max(0, delayMs), isLong, fire)
    const latenessMs = this.#random.fraction() * this.#timerLatenessMsMax
    this.#arm(timer, Math.max(0, delayMs) / this.#rate + latenessMs)
    return timer
  }

  #readMs(isLong: boolean): number {
    return isLong ? this.uptimeMs() : this.monotonicMs()
  }

  #arm(timer: ProcessTimer, trueMs: number): void {
    timer.event = this.#time.after(trueMs, () => this.#fireIfDue(timer), timer)
  }

  #fireIfDue(timer: ProcessTimer): void {
    if (this.#state === 'running') {
      if (this.#readMs(timer.isLong) < timer.dueMs) this.#arm(timer, this.#trueMsUntil(timer))
      else timer.fire?.()
    } else if (this.#state === 'paused') this.#overdue.push(timer)
  }

  /** Each simulated event is one turn of the event loop, so a microtask runs at the end of that turn. */
  atEndOfLoopTurn(fire: () => void): void {
    void resolved.then(() => {
      if (this.#state !== 'stopped') fire()
    })
  }

  /**
   * The true time until this clock shows `dueMs`. A timer that was set before the clock slowed down is re-armed with
   * this delay, so that it never fires early. The minimum is one microsecond, because floating-point products may be
   * rounded down.
   */
  #trueMsUntil({ dueMs, isLong }: ProcessTimer): number {
    return Math.max(0.001, (dueMs - this.#readMs(isLong)) / this.#rate)
  }

  /**
   * Changes the rate of the clock from now on, without a jump. Timers that are already set may fire late if the
   * clock speeds up, but they never fire early.
   */
  setRate(rate: number): void {
    assert(rate > 0, 'a clock runs forward')
    this.#rateSinceMs = this.monotonicMs()
    this.#rateSinceTrueMs = this.#time.nowMs
    this.#rate = rate
  }

  /** Steps the wall clock, as NTP or an operator does. */
  stepWallClock(byMs: number): void {
    this.#wallOffsetMs += byMs
  }

  /** Pauses the process, as SIGSTOP does: its clock continues and its timers wait. */
  pause(): void {
    assert(this.#state === 'running', 'only a running process pauses')
    this.#state = 'paused'
  }

  resume(): void {
    assert(this.#state === 'paused', 'only a paused process resumes')
    this.#state = 'running'
    const overdue = this.#random.shuffle(this.#overdue)
    this.#overdue = []
    for (const timer of overdue) this.#arm(timer, 0)
  }

  get paused(): boolean {
    return this.#state === 'paused'
  }

  /** Ends the process: its timers never fire, and it can set no new ones. */
  stop(): void {
    this.#state = 'stopped'
    this.#overdue = []
  }
}

function isBefore(a: Event, b: Event): boolean {
  if (a.dueUs !== b.dueUs) return a.dueUs < b.dueUs
  if (a.order !== b.order) return a.order < b.order
  return a.sequence < b.sequence
}

/** Invariant of the heap: no event is due before its parent, whose index is half its own. */
function push(heap: Event[], event: Event): void {
  let at = heap.length
  heap.push(event)
  while (at > 0) {
    const parent = (at - 1) >> 1
    const parentEvent = heap[parent] as Event
    if (!isBefore(event, parentEvent)) break
    heap[at] = parentEvent
    at = parent
  }
  heap[at] = event
}

function pop(heap: Event[]): Event | undefined {
  const first = heap[0]
  const last = heap.pop()
  if (first === undefined || last === undefined || heap.length === 0) return first
  let at = 0
  for (;;) {
    const left = 2 * at + 1
    if (left >= heap.length) break
    const right = left + 1
    const rightIsFirst = right < heap.length && isBefore(heap[right] as Event, heap[left] as Event)
    const child = rightIsFirst ? right : left
    if (!isBefore(heap[child] as Event, last)) break
    heap[at] = heap[child] as Event
    at = child
  }
  heap[at] = last
  return first
}
