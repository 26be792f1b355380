import { execFileSync } from 'node:child_process'
import path from 'node:path'
import t from 'tap'
import { parseArpTable } from '../../src/platform/address-probe.ts'
import {
  addAddress,
  cannotMakeNamespaces,
  connectClient,
  makeNamespace,
  runIn,
} from '../node/boot/namespaces.ts'

t.test('only hosts that have answered ARP are in the table', (t) => {
  const table = `IP address       HW type     Flags       HW address            Mask     Device
10.77.0.150      0x1         0x2         52:54:00:00:00:01     *        eth0
10.77.0.151      0x1         0x0         00:00:00:00:00:00     *        eth0
10.77.0.152      0x1         0x6         52:54:00:00:00:02     *        eth0
`
  t.same(
    [...parseArpTable(table)],
    [
      ['10.77.0.150', { mac: '52:54:00:00:00:01', isPermanent: false }],
      ['10.77.0.152', { mac: '52:54:00:00:00:02', isPermanent: true }],
    ],
  )
  t.equal(parseArpTable('').size, 0)
  t.end()
})

t.test(
  'the address of a host that has left counts as unused',
  { skip: cannotMakeNamespaces },
  async (t) => {
    const node = makeNamespace(t)
    const client = connectClient(t, node, 'eth0')
    addAddress(node, 'eth0', '10.77.0.10/24')
    addAddress(client, 'eth0', '10.77.0.150/24')
    const script = path.join(import.meta.dirname, 'probe-address.ts')
    const probe = async (): Promise<string> => {
      const command = [process.execPath, script, t.testdirName, '10.77.0.150']
      return (await runIn(node, ...command)).output.trim()
    }
    t.testdir()
    // A new link may take a second to get carrier.
    let user = await probe()
    while (user === 'unused') user = await probe()
    t.match(user, /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/)
    t.equal(await probe(), user)
    execFileSync('ip', ['-n', client, 'addr', 'flush', 'dev', 'eth0'])
    t.equal(await probe(), 'unused')
  },
)
