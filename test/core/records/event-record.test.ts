import t from 'tap'
import { events } from '../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../src/core/records/schemas/event.ts'

t.test('an event with a message of any length can be written', async (t) => {
  const record = eventRecord(1, {
    kind: 'unit.failed',
    severity: 'info',
    message: 'x'.repeat(9000),
  })
  t.ok(events.encode(record))
  t.match(record.message, /^x{4095}…$/)
})
