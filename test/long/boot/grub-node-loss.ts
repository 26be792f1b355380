/**
 * A machine with Secure Boot runs shim and GRUB, and its boot node fails. The machine then starts Debian's kernel from
 * a second node. dnsmasq assigns the addresses, so the two nodes need no common store. Run this test after a change in
 * `grub/`.
 *
 *     npm run test:long -- grub-node-loss [MOMENT/FAILURE…]      (as root)
 */
import { execFileSync } from 'node:child_process'
import { setTimeout as pause } from 'node:timers/promises'
import t from 'tap'
import type { Test } from 'tap'
import { addAddress, type BootNode, startNode } from '../../node/boot/namespaces.ts'
import { imageFiles, makeOfficeNetwork } from '../../node/boot/office-network.ts'
import { startMachine, untilOnScreen } from '../../node/boot/office-network.ts'
import { readSignedKernel } from '../../support/signed-kernel.ts'

t.setTimeout(0)
const selected = process.argv.slice(2)
const mac = '52:54:00:00:00:7b'
const otherAddress = '10.77.0.11'
const vmlinuz = await readSignedKernel()

const failures = {
  // The kernel of the node's machine closes the connections, and refuses new ones.
  killed: ({ pid }) => process.kill(pid, 'SIGKILL'),
  // All packets are dropped, as after a power cut.
  silent: (_, network) => execFileSync('ip', ['-n', network, 'link', 'set', 'node', 'down']),
  // The kernel of the node's machine still accepts connections.
  hung: ({ pid }) => process.kill(pid, 'SIGSTOP'),
} satisfies Record<string, (node: BootNode, network: string) => unknown>

const untilFile = (node: BootNode, kind: 'file-begin' | 'file-end', file: string) =>
  node.line((line) => line['kind'] === kind && line['file'] === file)

/** Waits until the machine has received the first megabyte of the kernel. */
async function untilPartOfKernel(node: BootNode, network: string): Promise<void> {
  const show = ['netns', 'exec', network, 'cat', '/sys/class/net/tap0/statistics/tx_bytes']
  const sentBytes = (): number => Number(execFileSync('ip', show, { encoding: 'utf8' }))
  await untilFile(node, 'file-begin', 'vmlinuz')
  const before = sentBytes()
  while (sentBytes() < before + 1_000_000) await pause(50)
}

/** Drops the HTTP requests to a namespace, until the returned function is called. */
function blockHttp(namespace: string): () => void {
  const nft = (input: string) =>
    execFileSync('ip', ['netns', 'exec', namespace, 'nft', input], { stdio: 'pipe' })
  nft('table ip block { chain input { type filter hook input priority 0; tcp dport 7380 drop; }; }')
  return () => void nft('delete table ip block')
}

/** Resolves with the number of times that the firmware has started the machine. */
async function bootDespite(
  t: Test,
  moment: 'configuration' | 'kernel',
  failure: keyof typeof failures,
): Promise<number> {
  const directory = t.testdir({ ...imageFiles, vmlinuz })
  const { network, node, laptop } = makeOfficeNetwork(t, directory)
  addAddress(laptop, 'eth0', `${otherAddress}/24`)
  const firstArguments = [directory, `--other-node=${otherAddress}`]
  const first = await startNode(t, node, firstArguments, ['eth0'], 'proxy')
  // A process stopped by SIGSTOP would not exit by itself.
  if (failure === 'hung') t.teardown(() => process.kill(first.pid, 'SIGKILL'))
  // GRUB requests its script milliseconds after loading its configuration. Block that request until the failure.
  const unblock = moment === 'configuration' ? blockHttp(node) : undefined
  const screen = await startMachine(t, network, { firmware: 'secure-boot', mac, directory })
  // The second node starts only now, so that the machine chooses the first one.
  await untilFile(first, 'file-begin', 'shimx64.efi')
  const second = await startNode(t, laptop, [directory], ['eth0'], 'proxy')

  if (moment === 'configuration') await untilFile(first, 'file-end', 'grub/grub.cfg')
  else await untilPartOfKernel(first, network)
  failures[failure](first, network)
  const failedMs = Date.now()
  unblock?.()

  const { atMs } = await untilFile(second, 'file-begin', 'vmlinuz')
  t.comment(
    `the second node sends the kernel after ${Math.round((Number(atMs) - failedMs) / 1000)} s`,
  )
  t.match(await untilFile(second, 'file-end', 'initrd.img'), { mac, complete: true })
  await untilOnScreen(screen, 'UEFI Secure Boot is enabled')
  for (const [line] of screen().matchAll(/(error|Jangada): .*/g)) t.comment(line)
  return screen().split('Start PXE over IPv4').length - 1
}

const options = (name: string) => ({
  // On a busy computer, the clock of GRUB can run eight times too slowly.
  timeout: 1_200_000,
  skip: selected.length > 0 && !selected.includes(name),
})

for (const failure of ['killed', 'silent', 'hung'] as const) {
  await t.test(
    `kernel/${failure}: GRUB loads the kernel from the second node, without a restart`,
    options(`kernel/${failure}`),
    async (t) => t.equal(await bootDespite(t, 'kernel', failure), 1),
  )
}

for (const failure of ['killed', 'silent'] as const) {
  await t.test(
    `configuration/${failure}: the machine restarts once, and boots from the second node`,
    options(`configuration/${failure}`),
    async (t) => t.equal(await bootDespite(t, 'configuration', failure), 2),
  )
}
