/**
 * `engine-failures.json` in the state directory passes the number of the engine's failures on to the node's next
 * process. The machine's record has only the present condition. A reboot gives the engine a new chance.
 */
import * as Type from 'typebox'
import type { EngineState } from '../../../core/conditions/engine-ready.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Disk } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'
import { checker } from '../../wire/calls.ts'
import { StateFile } from '../state-file.ts'

const path = 'engine-failures.json'

const check = checker(
  Type.Object({
    v: Type.Literal(1),
    bootId: Type.String(),
    writtenMs: Type.Number(),
    failures: Type.Integer({ minimum: 0 }),
  }),
)

export interface EngineFailuresFileOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
  readonly bootId: () => Promise<string>
}

export class EngineFailuresFile {
  readonly #options: EngineFailuresFileOptions
  readonly #file: StateFile<ReturnType<typeof check>>

  constructor(options: EngineFailuresFileOptions) {
    this.#options = options
    this.#file = new StateFile({ ...options, path, check })
  }

  /** Undefined if the engine has not failed since the boot. Never rejects. */
  async read(): Promise<Pick<EngineState, 'failures' | 'readySinceMs'> | undefined> {
    const { clock, bootId } = this.#options
    const saved = await this.#file.read()
    if (saved === undefined || saved.bootId !== (await bootId())) return undefined
    const ageMs = Math.max(0, clock.wallMs() - saved.writtenMs)
    return { failures: saved.failures, readySinceMs: clock.monotonicMs() - ageMs }
  }

  /** Call this when the engine has failed or recovered. Never rejects. */
  async write(failures: number): Promise<void> {
    const writtenMs = this.#options.clock.wallMs()
    const bootId = await this.#options.bootId()
    await this.#file.write(() => ({ v: 1, bootId, writtenMs, failures }))
  }
}
