import t from 'tap'
import { alertOf } from '../../../src/core/alerts/evaluate.ts'
import { alertmanagerPayload, emailContent } from '../../../src/core/alerts/formats.ts'
import { machineLost } from '../../../src/core/alerts/machine-rules.ts'
import type { NotificationRecord } from '../../../src/core/records/schemas/alert.ts'

const envelope = { clusterId: 'c'.repeat(32), receiver: 'ops', url: 'http://10.0.0.1:7380/' }

function machinesLostNotification(names: readonly string[], title: string): NotificationRecord {
  const alerts = names.map((name) => {
    const texts = { summary: `${name} is lost`, description: `Next: check ${name}` }
    return alertOf(machineLost, { subject: name, machine: { id: name, name }, ...texts }, 0)
  })
  return { v: 1, id: '1', rule: machineLost.name, status: 'firing', title, alerts, atMs: 0 }
}

t.test(
  'the Alertmanager payload lists all alerts, and the e-mail truncates the list',
  async (t) => {
    const notification = machinesLostNotification(
      Array.from({ length: 200 }, (_, at) => `n${at}`),
      '200 machines are lost',
    )
    const { alerts, commonLabels, commonAnnotations } = alertmanagerPayload(notification, envelope)
    t.equal(new Set(alerts.map(({ fingerprint }) => fingerprint)).size, 200)
    t.same(Object.keys(commonLabels), ['alertname', 'severity', 'cluster'])
    t.same(commonAnnotations, { summary: '200 machines are lost' })
    const { subject, text } = emailContent(notification, envelope)
    t.equal(subject, '[FIRING] 200 machines are lost')
    t.match(
      text,
      /Next: check n4\n\nAlso: n5 is lost; .* and 190 more\. To list all: jangada alerts\n/,
    )
  },
)

t.test('the name of a machine cannot add lines to an e-mail', async (t) => {
  const name = 'n1\r\nBcc: thief@example.com'
  const { subject, text } = emailContent(
    machinesLostNotification([name], `${name} is lost`),
    envelope,
  )
  t.notMatch(subject + text, /^Bcc/m)
})
