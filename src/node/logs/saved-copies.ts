/**
 * Members keep copies of other machines' last log lines in memory. This file saves the copies from lost machines in the
 * state directory. A machine that is up sends its copies again after this member restarts, but a lost machine
 * cannot. Each machine has one file, which is written once.
 */
import { pack } from 'msgpackr/pack'
import { unpack } from 'msgpackr/unpack'
import * as Type from 'typebox'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../base/errors.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import { atNextTick, type Clock } from '../../ports/clock.ts'
import { type Disk, makeDurableDirectory, replaceFile } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import { checker } from '../wire/calls.ts'
import { type CopyStore, sizeOfCopy } from './copy-store.ts'
import { runCopySchema } from './messages.ts'

const directory = 'log-copies'
const updateWithinMs = 2500
/** The copies of a lost machine expire, on disk and in memory, because log lines may be sensitive and a machine may never return. */
const keptMs = 7 * 86_400_000
/** The size limit of all files together, as measured by `sizeOfCopy`. They are on the same disk as the Raft log. */
const savedBytesMax = 64 * 1024 * 1024

const checkFile = checker(
  Type.Object({ v: Type.Literal(1), savedMs: Type.Number(), copies: Type.Array(runCopySchema) }),
)

export interface SavedCopiesOptions {
  readonly copies: CopyStore
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  /** Undefined while the record of the machine is not known. */
  readonly statusOf: (machine: string) => MachineRecord['status'] | undefined
}

export class SavedCopies {
  /** Call this when the copies or the status of a machine have changed. */
  readonly updateSoon: () => void
  readonly #task = new CoalescedTask(() => this.#update())
  readonly #options: SavedCopiesOptions
  /** The size of each machine's file. Invariant: these machines are in `#savedOrSkipped`. */
  readonly #fileBytes = new Map<string, number>()
  /**
   * The machines whose copies were saved, or did not fit, with the wall-clock time of that. Their copies are saved again only
   * after another outage.
   */
  readonly #savedOrSkipped = new Map<string, number>()
  #isLoaded = false

  constructor(options: SavedCopiesOptions) {
    this.#options = options
    this.updateSoon = atNextTick(options, updateWithinMs, () => this.#task.request())
  }

  start(): void {
    this.#task.request()
  }

  /** The first call loads the files, and later calls write and remove them. Never rejects. */
  async #update(): Promise<void> {
    const { copies, clock, log, statusOf } = this.#options
    try {
      if (!this.#isLoaded) return await this.#load()
      for (const [machine, savedMs] of this.#savedOrSkipped) {
        const isBack = statusOf(machine) === 'ready'
        if (!isBack && clock.wallMs() - savedMs <= keptMs) continue
        if (!isBack) for (const copy of copies.of(machine)) copies.delete({ ...copy, machine })
        await this.#remove(machine)
      }
      for (const machine of copies.machines) {
        const isDown = (statusOf(machine) ?? 'ready') !== 'ready'
        if (isDown && !this.#savedOrSkipped.has(machine)) await this.#save(machine)
      }
      // Copies expire by the wall clock, whose steps no timer follows.
      if (this.#savedOrSkipped.size > 0) this.updateSoon()
    } catch (error) {
      this.updateSoon()
      log.debug('cannot keep the copies of lost machines on disk', { cause: describeError(error) })
    }
  }

  async #load(): Promise<void> {
    const { copies, disk, log } = this.#options
    for (const machine of await disk.list(directory)) {
      // A crash has interrupted `replaceFile`. Remove its temporary file, so that the name is not mistaken for a
      // machine id.
      if (machine.endsWith('.new')) {
        await disk.remove(`${directory}/${machine}`)
        continue
      }
      try {
        const file = checkFile(unpack(await disk.readFile(`${directory}/${machine}`)))
        // Copies that are already in memory are newer: the machine is back and has sent them.
        if (copies.of(machine).length === 0)
          for (const copy of file.copies) copies.put(machine, copy)
        this.#fileBytes.set(machine, sum(file.copies.map(sizeOfCopy)))
        this.#savedOrSkipped.set(machine, file.savedMs)
      } catch (error) {
        log.warn('cannot read the copies of a lost machine', {
          machine,
          cause: describeError(error),
        })
        await this.#remove(machine)
      }
    }
    this.#isLoaded = true
    this.updateSoon()
  }

  async #save(machine: string): Promise<void> {
    const { disk, clock } = this.#options
    const copies = this.#options.copies.of(machine)
    const savedMs = clock.wallMs()
    const bytes = sum(copies.map(sizeOfCopy))
    this.#savedOrSkipped.set(machine, savedMs)
    if (bytes + sum([...this.#fileBytes.values()]) > savedBytesMax) return
    // Add the entry before writing, so that `#remove` later deletes whatever a failed write leaves behind.
    this.#fileBytes.set(machine, bytes)
    await makeDurableDirectory(disk, directory)
    await replaceFile(disk, `${directory}/${machine}`, pack({ v: 1, savedMs, copies }))
  }

  async #remove(machine: string): Promise<void> {
    for (const name of [machine, `${machine}.new`]) {
      await this.#options.disk.remove(`${directory}/${name}`)
    }
    this.#fileBytes.delete(machine)
    this.#savedOrSkipped.delete(machine)
  }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0)
