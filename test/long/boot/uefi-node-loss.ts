/**
 * A boot node loses power while a UEFI machine is running the boot script from it. The machine then gets its kernel
 * from another node. dnsmasq assigns the addresses, so the two nodes need no common store.
 *
 *     npm run test:long -- uefi-node-loss      (as root)
 */
import t from 'tap'
import { addAddress, runIn, startNode } from '../../node/boot/namespaces.ts'
import { imageFiles, makeOfficeNetwork } from '../../node/boot/office-network.ts'
import { startMachine, untilOnScreen } from '../../node/boot/office-network.ts'

t.setTimeout(0)
const mac = '52:54:00:00:00:79'

for (const firmware of ['secure-boot', 'uefi-http'] as const) {
  await t.test(
    `${firmware}: the machine changes to another node`,
    { timeout: 600_000 },
    async (t) => {
      const directory = t.testdir(imageFiles)
      const { network, node, laptop } = makeOfficeNetwork(t, directory)
      await startNode(t, node, [directory], ['eth0'], 'proxy')
      const screen = await startMachine(t, network, { firmware, mac, directory })
      // The kernel does not start, so the machine stays in its boot script.
      await untilOnScreen(screen, 'cannot load the boot files')
      await runIn(network, 'ip', 'link', 'set', 'node', 'down')
      const lostMs = Date.now()
      addAddress(laptop, 'eth0', '10.77.0.11/24')
      const other = await startNode(t, laptop, [directory], ['eth0'], 'proxy')
      const kernel = await other.line((line) => line['file'] === 'vmlinuz' && 'complete' in line)
      t.match(kernel, { mac, complete: true })
      t.comment(`kernel after ${Math.round((Date.now() - lostMs) / 1000)} s`)
    },
  )
}
