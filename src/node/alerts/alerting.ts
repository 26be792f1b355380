/** Connects the parts of alerting on every node: the quorum watch, and test messages. `leader/alerts` has the rest. */
import * as Type from 'typebox'
import { alertOf } from '../../core/alerts/evaluate.ts'
import { type SendResult, sendTimeoutMs } from '../../ports/network/notifier.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallMethods } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { type QuorumWatchOptions, watchQuorum } from './quorum-watch.ts'
import { requireReceiver } from './receivers.ts'
import { createSender, newNotification, type Send, type SenderOptions } from './send.ts'

const testMethod = 'alerts.test'
/** A test sends two notifications. */
const testTimeoutMs = 2 * sendTimeoutMs + 5000

const checkTestRequest = checker(Type.Object({ name: Type.String() }))
const checkTestResult = checker(
  Type.Union([
    Type.Object({ kind: Type.Literal('accepted') }),
    Type.Object({
      kind: Type.Enum(['refused', 'unavailable']),
      reason: Type.String({ maxLength: 1024 }),
    }),
  ]),
)

export interface AlertingOptions extends SenderOptions, Omit<QuorumWatchOptions, 'send'> {
  readonly forwarder: () => Pick<Forwarder, 'callLeader'>
}

export class Alerting {
  readonly #options: AlertingOptions
  readonly send: Send

  constructor(options: AlertingOptions) {
    this.#options = options
    this.send = createSender(options)
  }

  start(): void {
    void watchQuorum({ ...this.#options, send: this.send })
  }

  /**
   * Asks the leader to send a test alert and its resolution to a receiver, without retries. Rejects with JGD_NOT_FOUND
   * or JGD_NO_QUORUM.
   */
  async sendTestAlert(name: string): Promise<SendResult> {
    const forwarder = this.#options.forwarder()
    return checkTestResult(await forwarder.callLeader(testMethod, { name }, testTimeoutMs))
  }

  methods(): CallMethods {
    const test = (body: unknown): Promise<SendResult> => this.#sendTest(checkTestRequest(body).name)
    return { calls: new Map([[testMethod, test]]), streamingCalls: new Map() }
  }

  async #sendTest(name: string): Promise<SendResult> {
    const { store, clock, machine } = this.#options
    const receiver = (await requireReceiver(store, name)).value
    const problem = {
      subject: 'test',
      summary: `test of the receiver ${name}`,
      description: `${machine().name} sends this alert, because an operator tests the receiver. Nothing is wrong.`,
    }
    const alert = alertOf({ name: 'JangadaTest', severity: 'warning' }, problem, clock.wallMs())
    const content = { rule: alert.rule, title: alert.summary, alerts: [alert] }
    const result = await this.send(
      receiver,
      newNotification(this.#options, { ...content, status: 'firing' }),
    )
    if (result.kind !== 'accepted') return result
    // Without the resolution, a receiver that tracks incidents would keep the test incident open.
    return this.send(receiver, newNotification(this.#options, { ...content, status: 'resolved' }))
  }
}
