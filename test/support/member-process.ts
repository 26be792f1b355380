/** Runs `single-member-program.ts` as a child process. */
import { type ChildProcessByStdio, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import type { SingleMemberOptions, MemberEvent } from './single-member-program.ts'

const program = path.join(import.meta.dirname, 'single-member-program.ts')
const sizes = { segmentBytes: 1024 * 1024, entriesBetweenSnapshots: 2000 }

export class MemberProcess {
  readonly events: MemberEvent[] = []
  readonly exited: Promise<unknown>
  /** The last acknowledged value of each client. */
  readonly acknowledged = new Map<string, number>()
  acknowledgements = 0
  #child: ChildProcessByStdio<Writable, Readable, Readable>
  #hasFileLimit = false
  /** The process has exited, and all its events have been read. */
  #hasEnded = false
  #wake: () => void = () => undefined

  constructor(directory: string, options: Partial<SingleMemberOptions> = {}) {
    const all = { directory, create: false, clients: 0, valueBytes: 256, sizes, ...options }
    this.#child = spawn(process.execPath, [program, JSON.stringify(all)], {
      stdio: ['pipe', 'pipe', 'pipe'],
    })
    this.exited = once(this.#child, 'close')
    this.#child.stdin.on('error', () => undefined)
    // The test runner loads code into every process. That code opens files too, and prints errors when it hits the open
    // file limit. So stderr is dropped after `limitFiles`.
    this.#child.stderr.on('data', (text: Uint8Array) => {
      if (!this.#hasFileLimit) process.stderr.write(text)
    })
    createInterface({ input: this.#child.stdout }).on('line', (line) => this.#handleLine(line))
    void this.exited.then(() => {
      this.#hasEnded = true
      this.#wake()
    })
  }

  #handleLine(line: string): void {
    const event = JSON.parse(line) as MemberEvent
    if (event.kind === 'acknowledged') {
      for (const [client, n] of event.writes) this.acknowledged.set(client, n)
      this.acknowledgements += event.writes.length
    } else this.events.push(event)
    this.#wake()
  }

  /** Resolves when `condition` returns true. Rejects if the process exits first. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      if (this.#hasEnded) {
        throw new Error(`the member exited; its events: ${JSON.stringify(this.events)}`)
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
  }

  /** Resolves with the first event of this kind. */
  async firstEvent<K extends MemberEvent['kind']>(
    kind: K,
  ): Promise<Extract<MemberEvent, { kind: K }>> {
    const find = (): MemberEvent | undefined => this.events.find((event) => event.kind === kind)
    await this.until(() => find() !== undefined)
    return find() as Extract<MemberEvent, { kind: K }>
  }

  /** The warnings and errors that the process logged. */
  get logged(): readonly Extract<MemberEvent, { kind: 'log' }>[] {
    return this.events.filter((event) => event.kind === 'log')
  }

  /** Sets the open file limit of the running process. */
  limitFiles(max: number): void {
    this.#hasFileLimit = true
    execFileSync('prlimit', [`--pid=${this.#child.pid}`, `--nofile=${max}`])
  }

  async waitForWrites(count: number): Promise<void> {
    const targetCount = this.acknowledgements + count
    await this.until(() => this.acknowledgements >= targetCount)
  }

  /** Resumes the clients, which pause after `writesBeforePause` writes. */
  resume(): void {
    this.#child.stdin.write('resume\n')
  }

  async stop(): Promise<void> {
    this.#child.stdin.write('stop\n')
    await this.exited
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.exited
  }
}
