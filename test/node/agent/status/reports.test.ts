import t from 'tap'
import type { UnitStateRecord } from '../../../../src/core/records/schemas.ts'
import { Reports } from '../../../../src/node/agent/status/reports.ts'

const stateOf = (sub: string) => ({ unit: 'rows@1.service', sub }) as UnitStateRecord

/** Sends and acknowledges the reports that are due. */
function send(reports: Reports, nowMs: number): string[] {
  const due = reports.reportsToSend(nowMs)
  reports.markAcknowledged(due.versions)
  return due.reports.map((report) => (report.kind === 'gone' ? 'gone' : report.state.sub))
}

t.test(
  'the states of a short run are never sent, even after a long wait for its start',
  async (t) => {
    const reports = new Reports()
    reports.set(stateOf('start-pre'), 0, 2000)
    t.same(send(reports, 2000), ['start-pre'])
    reports.set(stateOf('running'), 3000, 2000)
    reports.set(stateOf('dead'), 4000, 5000)
    t.same(send(reports, 6000), [])
    reports.setGone('rows@1.service', 7000)
    t.same(send(reports, 7000), ['gone'])
  },
)

t.test('further changes do not postpone a delayed state', async (t) => {
  const reports = new Reports()
  for (const atMs of [0, 1500, 2100]) reports.set(stateOf(`pulling ${atMs}`), atMs, 2000)
  t.same(send(reports, 2100), ['pulling 2100'])
})
