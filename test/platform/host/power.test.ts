import t from 'tap'
import { cardsBelow, parseWakeOnLan } from '../../../src/platform/host/power.ts'

t.test('the letter g in the output of ethtool stands for the magic packet', async (t) => {
  const output = (supported: string, current: string): string =>
    `Settings for eth0:\n\tSupports Wake-on: ${supported}\n\tWake-on: ${current}\n\tLink detected: yes\n`
  t.equal(parseWakeOnLan(output('pumbg', 'g')), 'enabled')
  t.equal(parseWakeOnLan(output('pumbg', 'd')), 'disabled')
  t.equal(parseWakeOnLan(output('pumb', 'd')), 'unsupported')
  t.equal(parseWakeOnLan('Settings for lo:\n\tLink detected: yes\n'), 'unsupported')
})

t.test('the network cards of a VLAN on a bond are found', async (t) => {
  const directory = t.testdir({
    vlan7: { lower_bond0: '' },
    bond0: { lower_eth0: '', lower_eth1: '' },
    eth0: { upper_bond0: '' },
  })
  t.same(await cardsBelow(directory, 'vlan7'), ['eth0', 'eth1'])
  t.same(await cardsBelow(directory, 'eth0'), ['eth0'])
})
