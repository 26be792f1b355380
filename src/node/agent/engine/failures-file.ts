/**
 * `engine-failures.json` in the state directory passes the engine's failures on to the node's next process. The
 * machine's record cannot, because it has no condition between two failures. A reboot gives the engine a new chance.
 */
import * as Type from 'typebox'
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { fromUtf8, utf8 } from '../../../base/encoding/bytes.ts'
import { describeError } from '../../../base/errors.ts'
import { type EngineState, initialEngineState } from '../../../core/conditions/engine-ready.ts'
import type { Clock } from '../../../ports/clock.ts'
import { type Disk, replaceFile } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'
import { checker } from '../../wire/calls.ts'

const path = 'engine-failures.json'

const text = Type.String()
const checkFile = checker(
  Type.Object({
    v: Type.Literal(1),
    bootId: text,
    writtenMs: Type.Number(),
    failures: Type.Integer({ minimum: 0 }),
    condition: Type.Optional(
      Type.Object({
        type: Type.Literal('EngineReady'),
        reason: text,
        message: text,
        remedy: Type.Optional(text),
      }),
    ),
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
  readonly #writes = new ConcurrencyLimit(1)

  constructor(options: EngineFailuresFileOptions) {
    this.#options = options
  }

  /** Undefined if the engine has not failed since the boot. Never rejects. */
  async read(): Promise<EngineState | undefined> {
    const { disk, clock, log, bootId } = this.#options
    try {
      if (!(await disk.exists(path))) return undefined
      const saved = checkFile(JSON.parse(fromUtf8(await disk.readFile(path))))
      if (saved.bootId !== (await bootId())) return undefined
      return {
        ...initialEngineState(saved.condition ? [saved.condition] : []),
        hasStarted: true,
        failures: saved.failures,
        readySinceMs: clock.monotonicMs() - Math.max(0, clock.wallMs() - saved.writtenMs),
      }
    } catch (error) {
      log.warn('cannot read the failures of the engine', { cause: describeError(error) })
      return undefined
    }
  }

  /** Call this when the condition has changed. Never rejects. */
  write({ failures, condition }: EngineState): Promise<void> {
    const { disk, clock, log, bootId } = this.#options
    return this.#writes.run(async () => {
      try {
        const saved = {
          v: 1,
          bootId: await bootId(),
          writtenMs: clock.wallMs(),
          failures,
          condition,
        }
        await replaceFile(disk, path, utf8(JSON.stringify(saved)))
      } catch (error) {
        log.warn('cannot store the failures of the engine', { cause: describeError(error) })
      }
    })
  }
}
