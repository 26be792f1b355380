import t from 'tap'
import { HostUnitRecords } from '../../../src/platform/host-units/records.ts'

t.test('a record that cannot be read is not taken for a missing one', async (t) => {
  const records = new HostUnitRecords(t.testdir({ 'host-units': { 'db.service': {} } }))
  t.equal(records.read('other.service'), undefined)
  t.throws(() => records.read('db.service'), { code: 'EISDIR' })
})
