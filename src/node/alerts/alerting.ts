/** Connects the parts of alerting on one node: the leader's controllers, the quorum watch, and test messages. */
import * as Type from 'typebox'
import { alertOf } from '../../core/alerts/evaluate.ts'
import { sleep } from '../../ports/clock.ts'
import { type SendResult, sendTimeoutMs } from '../../ports/network/notifier.ts'
import type { ControllerContext, LeaderTerm } from '../leader/context.ts'
import type { AlertSources } from '../leader/leader-controllers.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallMethods } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { AlertController, evaluateEveryMs } from './alert-controller.ts'
import { Deliveries } from './deliveries.ts'
import { FactSource } from './facts.ts'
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
  readonly #send: Send

  constructor(options: AlertingOptions) {
    this.#options = options
    this.#send = createSender(options)
  }

  start(): void {
    void watchQuorum({ ...this.#options, send: this.#send })
  }

  /** Runs the leader's part until the term ends. Never rejects. */
  async lead(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    sources: AlertSources,
  ): Promise<void> {
    void new Deliveries(context, leaderTerm, this.#send)
    // Wait first: the alert controller reads the states of all units, which must not slow down the first scheduling
    // rounds of a new leader.
    await sleep(context.clock, evaluateEveryMs, leaderTerm.signal)
    await new AlertController(
      context,
      leaderTerm,
      new FactSource(context, leaderTerm, sources),
    ).run()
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
    const result = await this.#send(
      receiver,
      newNotification(this.#options, { ...content, status: 'firing' }),
    )
    if (result.kind !== 'accepted') return result
    // Without the resolution, a receiver that tracks incidents would keep the test incident open.
    return this.#send(receiver, newNotification(this.#options, { ...content, status: 'resolved' }))
  }
}
