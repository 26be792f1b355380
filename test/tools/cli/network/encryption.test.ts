import t from 'tap'
import type { PlainReason } from '../../../../src/base/network/overlay.ts'
import { encryptionText } from '../../../../src/tools/cli/network/encryption.ts'

const encrypted = { name: 'n1', overlay: { isEncrypted: true } } as const
const plain = (name: string, reason: PlainReason) => ({
  name,
  overlay: { isEncrypted: false, reason },
})

t.test('the status has no encryption line if no machine uses the overlay network', async (t) => {
  t.equal(encryptionText([{ name: 'n1' }]), undefined)
})

t.test('the status names a few of the machines that do not encrypt, with the reason', async (t) => {
  t.equal(encryptionText([encrypted]), 'encrypted by WireGuard')
  const old = ['a', 'b', 'c', 'd', 'e'].map((name) => plain(name, 'no-kernel-support'))
  t.equal(
    encryptionText([encrypted, ...old, plain('f', 'no-wg-program')]),
    'not encrypted to and from a, b, c and 2 more (the kernel has no WireGuard), f (wireguard-tools is not installed)',
  )
})
