/** The output of one simulated container or host unit. */
import { lastItems, type OutputLine } from '../../../../src/base/logs/output-lines.ts'
import type { LogOptions } from '../../../../src/ports/engine/containers.ts'

/** Like a socket, a stream delivers a long output in pieces. */
const linesPerBatch = 500

export class SimulatedOutput {
  #lines: OutputLine[] = []
  #printed = 0
  readonly #listeners = new Set<() => void>()

  print(text: string, wallMs: number, stream: OutputLine['stream'] = 'stdout'): void {
    this.#printed += 1
    this.#lines.push({ timeUs: Math.floor(wallMs * 1000), serial: this.#printed, stream, text })
    this.wakeReaders()
  }

  /** Simulates log rotation: keeps only the last `keptLines` lines. */
  rotate(keptLines: number): void {
    this.#lines = lastItems(this.#lines, keptLines)
  }

  /** Call this whenever the result of a reader's `mayContinue` callback changes. */
  wakeReaders(): void {
    for (const listener of Array.from(this.#listeners)) listener()
  }

  /** Calls `listener` once, at the next printed line or `wakeReaders` call. */
  watch(listener: () => void, signal: AbortSignal): void {
    const forget = (): void => {
      this.#listeners.delete(notify)
      signal.removeEventListener('abort', forget)
    }
    const notify = (): void => {
      forget()
      listener()
    }
    this.#listeners.add(notify)
    signal.addEventListener('abort', forget)
  }

  /** Yields the lines in batches. With `follow`, it then waits for new lines as long as `mayContinue` returns true. */
  async *read(
    { tail = Infinity, sinceUs = 0, follow }: LogOptions,
    signal: AbortSignal,
    mayContinue: () => boolean,
  ): AsyncGenerator<readonly OutputLine[]> {
    let lastSerial = Math.max(0, this.#printed - tail)
    while (!signal.aborted) {
      const lines = lastItems(this.#lines, this.#printed - lastSerial).slice(0, linesPerBatch)
      lastSerial = lines.at(-1)?.serial ?? this.#printed
      const recent = lines.filter(({ timeUs }) => timeUs >= sinceUs)
      if (recent.length > 0) yield recent
      if (lastSerial < this.#printed) continue
      if (!follow || !mayContinue() || signal.aborted) return
      const { promise, resolve } = Promise.withResolvers<void>()
      const wake = (): void => resolve()
      this.watch(wake, signal)
      signal.addEventListener('abort', wake)
      await promise
      signal.removeEventListener('abort', wake)
    }
  }
}
