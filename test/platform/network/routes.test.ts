import t from 'tap'
import { parseDefaultGateways } from '../../../src/platform/network/routes.ts'

t.test('the default gateway of each interface is read from the kernel routing table', (t) => {
  const table = `Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t01004D0A\t0003\t0\t0\t200\t00000000\t0\t0\t0
eth0\t00000000\tFE004D0A\t0003\t0\t0\t100\t00000000\t0\t0\t0
eth0\t00004D0A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0
ppp0\t00000000\t00000000\t0001\t0\t0\t0\t00000000\t0\t0\t0
`
  t.same(
    [...parseDefaultGateways(table)],
    [
      ['eth0', '10.77.0.254'],
      ['wlan0', '192.168.1.1'],
    ],
  )
  t.equal(parseDefaultGateways('').size, 0)
  t.end()
})
