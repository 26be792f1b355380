/** Implements `ports/AccessLogFiles` in memory. */
import type { AccessLogFile, AccessLogFiles } from '../../../src/ports/files/access-log-files.ts'

export class SimulatedAccessLogFiles implements AccessLogFiles {
  readonly directory = '/run/access-log'
  readonly #files = new Map<number, Uint8Array>()
  #linked = 0

  /** Does what a proxy does. One that has not reopened its log yet writes to an earlier `number`. */
  append(text: string, number = this.#linked): void {
    const before = this.#files.get(number)
    if (before !== undefined) this.#files.set(number, Buffer.concat([before, Buffer.from(text)]))
  }

  /** The machine has lost its memory. */
  clear(): void {
    this.#files.clear()
  }

  async list(): Promise<readonly AccessLogFile[]> {
    const files = [...this.#files].map(([number, { length }]) => ({ number, bytes: length }))
    return files.toSorted((a, b) => a.number - b.number)
  }

  async begin(number: number): Promise<void> {
    if (!this.#files.has(number)) this.#files.set(number, new Uint8Array())
    this.#linked = number
  }

  async read(number: number, offset: number, length: number): Promise<Uint8Array> {
    return this.#files.get(number)?.subarray(offset, offset + length) ?? new Uint8Array()
  }

  async remove(number: number): Promise<void> {
    this.#files.delete(number)
  }
}
