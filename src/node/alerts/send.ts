/** Sends one notification to one receiver, once. */
import { assertNever } from '../../base/assert.ts'
import { toHex } from '../../base/encoding/bytes.ts'
import { isJangadaError } from '../../base/errors.ts'
import {
  alertmanagerPayload,
  defaultNotificationBytes,
  emailContent,
  slackPayload,
} from '../../core/alerts/formats.ts'
import type { NotificationRecord, ReceiverRecord } from '../../core/records/schemas/alert.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { Notifier, SendResult } from '../../ports/network/notifier.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { openReceiver } from './receivers.ts'

export interface SenderOptions extends Pick<EnrolContext, 'clusterId' | 'clusterKeys'> {
  readonly notifier: Notifier
  readonly metrics: Metrics
  /** The URL of this node's web page. */
  readonly url: () => string
}

/** Never rejects. */
export type Send = (
  receiver: ReceiverRecord,
  notification: NotificationRecord,
) => Promise<SendResult>

export const createSender =
  (options: SenderOptions): Send =>
  async (receiver, notification) => {
    const result = await send(options, receiver, notification).catch(
      (error: unknown): SendResult => {
        // Report only the code: the message of an unexpected error could quote the secret settings.
        const code = isJangadaError(error) ? error.code : 'JGD_INTERNAL'
        return { kind: 'unavailable', reason: `this machine cannot read the settings (${code})` }
      },
    )
    options.metrics.count('jangada_alert_notifications_total', { result: result.kind })
    return result
  }

async function send(
  options: SenderOptions,
  receiver: ReceiverRecord,
  notification: NotificationRecord,
): Promise<SendResult> {
  const { notifier, clusterId } = options
  const settings = await openReceiver(options, receiver)
  if (settings === undefined) {
    return { kind: 'refused', reason: 'its settings cannot be decrypted; add the receiver again' }
  }
  const { maxBytes = defaultNotificationBytes } = settings
  const envelope = { clusterId, receiver: receiver.name, url: options.url(), maxBytes }
  const id = `${notification.id}.${receiver.name}`
  switch (settings.kind) {
    case 'webhook':
      return notifier.post({
        url: settings.url,
        id,
        body: alertmanagerPayload(notification, envelope),
      })
    case 'slack':
      return notifier.post({ url: settings.url, id, body: slackPayload(notification, envelope) })
    case 'email': {
      const { from, to } = settings
      return notifier.mail(settings, { id, from, to, ...emailContent(notification, envelope) })
    }
    default:
      return assertNever(settings)
  }
}

/** `alerts` must not be empty. */
export const newNotification = (
  { clock, entropy }: { readonly clock: Clock; readonly entropy: Entropy },
  content: Pick<NotificationRecord, 'rule' | 'status' | 'title' | 'alerts'>,
): NotificationRecord => ({ v: 1, id: toHex(entropy.bytes(16)), atMs: clock.wallMs(), ...content })
