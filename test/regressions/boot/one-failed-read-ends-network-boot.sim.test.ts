/** A boot node that could not read its binary at its start served no network boot until it was restarted. */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { startWithOneVoter, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'

t.test('a boot node serves DHCP once it can read its binary', async (t) => {
  const cluster = await startWithOneVoter(1)
  const machine = cluster.machines[0]!
  const servesDhcp = (): boolean =>
    cluster.endpoints.datagramReceivers.values().some(({ port }) => port === 67)
  machine.crash()
  machine.bootBinary = utf8('jangada')
  machine.isBootBinaryReadable = false
  machine.start()
  t.notOk(await cluster.runUntil(servesDhcp, timeoutMs))
  machine.isBootBinaryReadable = true
  t.ok(await cluster.runUntil(servesDhcp, timeoutMs))
})
