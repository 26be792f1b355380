/**
 * A UEFI machine whose network card contains iPXE starts Debian's kernel, with Secure Boot on and off. Run this test
 * after a change in `ipxe/`.
 *
 *     npm run test:long -- ipxe-secure-boot      (as root)
 */
import path from 'node:path'
import t from 'tap'
import type { Test } from 'tap'
import type { Firmware } from '../../../rack/firmware.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { announceRouter, startNode } from '../../node/boot/namespaces.ts'
import { imageFiles, makeOfficeNetwork } from '../../node/boot/office-network.ts'
import { startMachine, untilOnScreen } from '../../node/boot/office-network.ts'
import { readSignedKernel } from '../../support/signed-kernel.ts'

t.setTimeout(0)
const mac = '52:54:00:00:00:7a'
const bootMsMax = 300_000
const vmlinuz = await readSignedKernel()
// Use Debian 12's iPXE ROM. Debian 13's contains only a driver, so the firmware would do the network boot itself.
const packages = await debianPrograms(['ipxe-qemu'], 'bookworm')
const cardRom = path.join(packages, 'usr/lib/ipxe/qemu/efi-virtio.rom')
const options = { timeout: 2 * bootMsMax }

/** Runs a machine until its kernel has started. Returns its console, and the files that it has loaded. */
async function boot(t: Test, firmware: Firmware) {
  const directory = t.testdir({ ...imageFiles, vmlinuz })
  const { network, node } = makeOfficeNetwork(t, directory)
  announceRouter(t, network, 'switch', directory)
  const { lines } = await startNode(t, node, [directory], ['eth0'], 'proxy')
  const beganMs = Date.now()
  const screen = await startMachine(t, network, { firmware, mac, directory, cardRom })
  await untilOnScreen(screen, 'EFI stub: Loaded initrd', bootMsMax)
  const files = lines.filter((line) => line['complete'] === true).map((line) => line['file'])
  t.comment(`kernel after ${Math.round((Date.now() - beganMs) / 1000)} s: ${files.join(' ')}`)
  t.match(screen(), 'iPXE', "the network card's iPXE ran first")
  return { screen, files }
}

await t.test('with Secure Boot, the firmware takes over with shim and GRUB', options, async (t) => {
  const { screen, files } = await boot(t, 'secure-boot')
  t.same(files, ['vmlinuz', 'shimx64.efi', 'grubx64.efi', 'grub/grub.cfg', 'vmlinuz', 'initrd.img'])
  await untilOnScreen(screen, 'UEFI Secure Boot is enabled')
})

await t.test('without Secure Boot, iPXE itself starts the kernel', options, async (t) => {
  const { files } = await boot(t, 'uefi')
  t.same(files, ['vmlinuz', 'initrd.img'])
})
