/** Renders a notification for each kind of receiver. */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { escapeControlCharacters } from '../../base/text/control-characters.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { listNames } from '../../base/text/text.ts'
import type { AlertRecord, NotificationRecord } from '../records/schemas/alert.ts'

export interface Envelope {
  readonly clusterId: string
  /** The name of the receiver. */
  readonly receiver: string
  /** The web page of the node that sends the notification. */
  readonly url: string
}

/** A Slack message or email has the full description of this many alerts, and only the summaries of the others. */
const explainedMax = 5
/** Go's zero time, with which Alertmanager says that an alert has not ended. */
const notEnded = '0001-01-01T00:00:00Z'

/**
 * Alertmanager's webhook payload, version 4
 * (https://prometheus.io/docs/alerting/latest/configuration/#webhook_config). Unlike Alertmanager, Jangada lists only
 * the alerts that have changed, so a receiver should track alerts by their fingerprints.
 */
export function alertmanagerPayload(notification: NotificationRecord, envelope: Envelope) {
  const { rule, status, title, atMs } = notification
  const alerts = notification.alerts.map((alert) => ({
    status,
    labels: labelsOf(alert, envelope),
    annotations: { summary: alert.summary, description: alert.description },
    startsAt: new Date(alert.sinceMs).toISOString(),
    endsAt: status === 'resolved' ? new Date(atMs).toISOString() : notEnded,
    generatorURL: envelope.url,
    fingerprint: toHex(sha1(utf8(`${envelope.clusterId}/${rule}/${alert.subject}`))).slice(0, 16),
  }))
  return {
    version: '4',
    groupKey: `{}:{alertname="${rule}", cluster="${envelope.clusterId}"}`,
    truncatedAlerts: 0,
    status,
    receiver: envelope.receiver,
    groupLabels: { alertname: rule, cluster: envelope.clusterId },
    commonLabels: commonEntries(alerts.map(({ labels }) => labels)),
    commonAnnotations: { ...commonEntries(alerts.map((each) => each.annotations)), summary: title },
    externalURL: envelope.url,
    alerts,
  }
}

type Labels = Readonly<Record<string, string>>

const labelsOf = (alert: AlertRecord, { clusterId }: Envelope): Labels => ({
  alertname: alert.rule,
  severity: alert.severity,
  cluster: clusterId,
  subject: alert.subject,
  ...(alert.machineName !== '' && { machine: alert.machineName }),
  ...(alert.unit !== '' && { unit: alert.unit }),
})

const commonEntries = ([first = {}, ...others]: readonly Labels[]): Labels =>
  Object.fromEntries(
    Object.entries(first).filter(([name, value]) => others.every((each) => each[name] === value)),
  )

/** The payload of Slack's incoming webhooks, which Mattermost and Rocket.Chat accept too. */
export function slackPayload(notification: NotificationRecord, envelope: Envelope) {
  const isCritical = notification.alerts.some(({ severity }) => severity === 'critical')
  const firingColour = isCritical ? 'danger' : 'warning'
  return {
    text: escapeForSlack(headlineOf(notification)),
    attachments: [
      {
        color: notification.status === 'resolved' ? 'good' : firingColour,
        text: escapeForSlack(paragraphsOf(notification).join('\n\n')),
        footer: footerOf(notification, envelope),
      },
    ],
  }
}

/** Slack reads `<…>` as a link or a mention, and condition messages come from workers, which are not trusted. */
const escapeForSlack = (text: string): string =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')

export const emailContent = (notification: NotificationRecord, envelope: Envelope) => ({
  subject: headlineOf(notification),
  text: `${[...paragraphsOf(notification), footerOf(notification, envelope)].join('\n\n')}\n`,
})

const headlineOf = ({ status, title }: NotificationRecord): string =>
  `[${status.toUpperCase()}] ${escapeControlCharacters(title)}`

const footerOf = ({ rule }: NotificationRecord, { clusterId, url }: Envelope): string =>
  `${rule} in the cluster ${clusterId.slice(0, 8)}, ${url}`

function paragraphsOf({ status, alerts }: NotificationRecord): string[] {
  const names = (some: readonly AlertRecord[]): string =>
    listNames(
      some.map(({ summary }) => summary),
      '; ',
    )
  if (status === 'resolved') return [escapeControlCharacters(`This is over: ${names(alerts)}.`)]
  const others = alerts.slice(explainedMax)
  return [
    ...alerts.slice(0, explainedMax).map(({ description }) => description),
    ...(others.length > 0 ? [`Also: ${names(others)}. To list all: jangada alerts`] : []),
  ].map(escapeControlCharacters)
}
