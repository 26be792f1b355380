/**
 * Writes an event when a user runs a command in a container. The event names the user, never the command: a
 * command may hold passwords, and any token may read events.
 */
import { setNewest } from '../../../base/collections/set-newest.ts'
import { describeError } from '../../../base/errors.ts'
import { nameOrId } from '../../../core/trust/token-name.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import type { ApiContext } from '../context.ts'
import type { ApiClient, ApiRequest, Caller } from '../route.ts'

/**
 * The same event is written at most once in this time. Otherwise a program that runs a command every second
 * would fill the list of events.
 */
const repeatedEventIntervalMs = 600_000
/** The largest number of remembered events. The oldest is forgotten first. */
const rememberedMax = 1000

export interface ExecStarted {
  readonly unit: string
  readonly machine: string
  readonly hasTerminal: boolean
  /** If undefined, the command runs as the user of the container. */
  readonly containerUser: string | undefined
}

export class ExecEvents {
  readonly #context: ApiContext
  /** When each message was last written as an event. */
  readonly #writtenAtMs = new Map<string, number>()

  constructor(context: ApiContext) {
    this.#context = context
  }

  /**
   * Logs the start of a command and writes the event. Never rejects. The command does not wait for the event, because
   * operators must be able to run commands in containers even without a quorum.
   */
  async recordStart(
    { client, caller }: Pick<ApiRequest, 'client' | 'caller'>,
    records: ClusterRecords,
    started: ExecStarted,
  ): Promise<void> {
    const { store, clock, log } = this.#context
    const { unit, machine, hasTerminal, containerUser } = started
    const nameOf = (id: string): string => records.machines.get(id)?.name ?? id
    const action = hasTerminal ? 'opened a terminal' : 'ran a command'
    const user = this.#describeCaller(caller, client)
    const asUser = containerUser === undefined ? '' : ` as ${containerUser}`
    const message = `${user} ${action}${asUser} in the container of ${unit} on ${nameOf(machine)}`
    log.info(message)
    if (!this.#isNew(message, clock.monotonicMs())) return
    const event = { kind: 'unit.exec', severity: 'info', message, unit, machine } as const
    try {
      await store.transact({ compare: [], then: [putEvent(this.#context, event)], otherwise: [] })
    } catch (error) {
      this.#writtenAtMs.delete(message)
      log.warn('cannot write the event about a command in a container', {
        unit,
        cause: describeError(error),
      })
    }
  }

  #describeCaller(caller: Caller, { address }: ApiClient): string {
    return caller.kind === 'token'
      ? `token ${nameOrId(caller)} from ${address}`
      : `root on ${this.#context.machineName}`
  }

  #isNew(message: string, nowMs: number): boolean {
    const lastWrittenMs = this.#writtenAtMs.get(message)
    if (lastWrittenMs !== undefined && nowMs - lastWrittenMs < repeatedEventIntervalMs) return false
    setNewest(this.#writtenAtMs, message, nowMs, rememberedMax)
    return true
  }
}
