import t from 'tap'
import { bmcName, parseBmcUrl } from '../../../src/base/machines/bmc.ts'

t.test('a URL gives the address of a BMC, and its name', async (t) => {
  const ipmi = parseBmcUrl('ipmi://ADMIN@10.0.9.4?boot=bios')
  t.same(ipmi, { protocol: 'ipmi', host: '10.0.9.4', port: 623, user: 'ADMIN', isLegacyBoot: true })
  t.equal(bmcName(ipmi), '10.0.9.4')
  const fingerprint = Array(32).fill('AB').join(':')
  const redfish = parseBmcUrl(`redfish://root@bmc.test:8443/?system=Blade2&sha256=${fingerprint}`)
  t.equal(redfish.certificate, 'ab'.repeat(32))
  t.equal(bmcName(redfish), 'bmc.test:8443+Blade2')
})

t.test('a wrong URL is refused, and is not quoted', async (t) => {
  for (const url of [
    'ipmi://root:hidden@10.0.9.4',
    'ipmi://10.0.9.4',
    'https://root@10.0.9.4',
    'ipmi://root@10.0.9.4:70000',
    'ipmi://root@10.0.9.4?system=1',
    'redfish://root@10.0.9.4?password=hidden',
    'redfish://root@10.0.9.4?sha256=abc',
    'redfish://root@10.0.9.4?system=..',
  ])
    t.throws(() => parseBmcUrl(url), { code: 'JGD_BAD_REQUEST', message: /^(?!.*hidden)/ }, url)
})
