/**
 * The machine's side of a turn: it stores the new system image, if any, in a boot slot, stops its units, and reboots. Each
 * request carries the boot id that it applies to, so a late or repeated request cannot cause a second reboot.
 */
import { sameJson } from '../../base/encoding/same-json.ts'
import type { ImageIdentity } from '../../base/machines/image-manifest.ts'
import { isActive } from '../../base/units/run.ts'
import type { MachineReport } from '../../core/upgrade/turn.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { RunningSystem } from '../../ports/host/running-system.ts'
import type { Agent } from '../agent/agent.ts'
import { type StoppableAgent, stopUnitsAndShutDown } from '../agent/shut-down.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { failureText } from './failure-text.ts'
import { type ImageRequest, reportedUnitsMax, upgradeImageCall } from './messages.ts'

/** The polling interval while this machine is still copying the image. */
const imageRetryMs = 1000

export interface MachineRebootOptions {
  readonly system: RunningSystem
  readonly bootId: string
  /** Undefined while the node starts. */
  readonly agent: () =>
    (StoppableAgent & Pick<Agent, 'isEngineReachable' | 'unitStates'>) | undefined
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

/** The work for one attempt of an upgrade. */
interface Work extends Pick<ImageRequest, 'attempt'> {
  readonly image: ImageIdentity | undefined
  state: MachineReport['state']
  reason: string
}

export class MachineReboot {
  readonly #options: MachineRebootOptions
  #work: Work | undefined
  /** Invariant: true exactly while `#reboot` runs, even if a later attempt has replaced `#work`. */
  #isRebooting = false

  constructor(options: MachineRebootOptions) {
    this.#options = options
  }

  handlers(): readonly Handler[] {
    return [handle(upgradeImageCall, (request) => this.handle(request))]
  }

  async handle(request: ImageRequest): Promise<MachineReport> {
    const { bootId } = this.#options
    const work =
      request.action !== 'report' && request.bootId === bootId ? this.#workFor(request) : undefined
    if (request.action === 'reboot' && work?.state === 'ready' && !this.#isRebooting)
      void this.#reboot(work)
    const agent = this.#options.agent()
    const activeStates = (agent?.unitStates() ?? []).filter(isActive)
    return {
      bootId,
      state: work?.state ?? 'working',
      reason: work?.reason ?? '',
      ...(this.#isRebooting && { isRebooting: true }),
      isEngineReachable: agent?.isEngineReachable ?? false,
      activeUnits: activeStates.slice(0, reportedUnitsMax).map(({ unit }) => unit),
    }
  }

  #workFor({ rootImage, imageId, attempt }: ImageRequest): Work {
    const image = rootImage && imageId ? { rootImage, imageId } : undefined
    if (this.#work?.attempt === attempt && sameJson(this.#work.image, image)) return this.#work
    this.#work = { image, attempt, state: 'working', reason: '' }
    void this.#prepare(this.#work)
    return this.#work
  }

  async #prepare(work: Work): Promise<void> {
    const { system, clock, signal } = this.#options
    try {
      while (work.image !== undefined && !(await system.storeBootSlot(work.image))) {
        await sleep(clock, imageRetryMs, signal)
        if (signal.aborted || this.#work !== work) return
      }
      work.state = 'ready'
    } catch (error) {
      this.#fail(work, 'cannot store the new system image on the disk', error)
    }
  }

  async #reboot(work: Work): Promise<void> {
    const { system, log } = this.#options
    const agent = this.#options.agent()
    // The node is still starting. The leader will repeat its request.
    if (agent === undefined) return
    this.#isRebooting = true
    log.info('this machine reboots at the request of the leader', { ...work.image })
    try {
      await stopUnitsAndShutDown(this.#options, agent, () => system.reboot())
    } catch (error) {
      this.#fail(work, 'cannot reboot', error)
    } finally {
      this.#isRebooting = false
    }
  }

  #fail(work: Work, what: string, error: unknown): void {
    const cause = failureText(error)
    work.state = 'failed'
    work.reason = `${what}: ${cause}`
    this.#options.log.warn(what, { cause })
  }
}
