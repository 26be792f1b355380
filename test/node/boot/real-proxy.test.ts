/** A boot node beside dnsmasq, which serves DHCP on the same link. */
import { execFileSync, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import type { Test } from 'tap'
import { addAddress, cannotMakeNamespaces, connectClient, makeNamespace } from './namespaces.ts'
import { runIn, serverAddress, startNode } from './namespaces.ts'

const mac = '52:54:00:00:00:78'
const officeServer = '10.77.0.1'

/** Starts dnsmasq as a plain DHCP server, without boot options. */
function startDnsmasq(t: Test, namespace: string, leaseFile: string): void {
  const options = ['--conf-file=/dev/null', '--port=0', '--user=root', '--pid-file=']
  const range = ['--dhcp-range=10.77.0.40,10.77.0.60,1h', `--dhcp-leasefile=${leaseFile}`]
  const command = ['dnsmasq', '--keep-in-foreground', ...options, ...range]
  const child = spawn('ip', ['netns', 'exec', namespace, ...command], { stdio: 'ignore' })
  t.teardown(() => child.kill())
}

t.test(
  'beside another DHCP server, a node boots machines and lets that server assign addresses',
  { skip: cannotMakeNamespaces },
  async (t) => {
    const directory = t.testdir({
      vmlinuz: 'no kernel',
      'initrd.img': 'the initramfs',
      'root.squashfs': 'the root image',
      jangada: 'the agent',
    })
    const network = makeNamespace(t)
    const inNetwork = (...args: string[]) => execFileSync('ip', ['-n', network, ...args])
    inNetwork('link', 'add', 'switch', 'type', 'bridge')
    inNetwork('tuntap', 'add', 'tap0', 'mode', 'tap')
    const ports = ['office', 'node', 'laptop']
    const [office, node, laptop] = ports.map((port) => connectClient(t, network, port)) as [
      string,
      string,
      string,
    ]
    for (const port of [...ports, 'tap0']) inNetwork('link', 'set', port, 'master', 'switch', 'up')
    inNetwork('link', 'set', 'switch', 'up')
    addAddress(office, 'eth0', `${officeServer}/24`)
    addAddress(node, 'eth0', `${serverAddress}/24`)

    startDnsmasq(t, office, path.join(directory, 'leases'))
    const boot = await startNode(t, node, [directory], ['eth0'], 'auto')
    t.match(await boot.line((line) => 'mode' in line), { mode: 'proxy', server: officeServer })

    const script = path.join(directory, 'lease.sh')
    writeFileSync(script, '#!/bin/sh\n[ "$1" = bound ] && echo "lease $ip from $serverid"\n', {
      mode: 0o755,
    })
    const client = ['busybox', 'udhcpc', '-i', 'eth0', '-s', script, '-f', '-q', '-n']
    t.match((await runIn(laptop, ...client)).output, /lease 10\.77\.0\.[45]\d from 10\.77\.0\.1\n/)
    const isReply = (name: string): boolean => name.startsWith('jangada_dhcp_replies_total')
    t.same(
      Object.keys(await boot.counters()).filter(isReply),
      [],
      'the node does not reply to the laptop',
    )

    const card = ['-netdev', 'tap,id=n,ifname=tap0,script=no,downscript=no']
    card.push('-device', `virtio-net-pci,netdev=n,mac=${mac}`)
    const machine = [
      '-m',
      '128',
      '-nodefaults',
      '-display',
      'none',
      '-serial',
      'stdio',
      '-boot',
      'n',
    ]
    const qemu = ['qemu-system-x86_64', '-machine', 'graphics=off', ...machine, ...card]
    const blank = spawn('ip', ['netns', 'exec', network, ...qemu])
    t.teardown(() => blank.kill())
    let screen = ''
    blank.stdout.on('data', (text: Buffer) => (screen += text.toString()))
    const loaded = await boot.line((line) => line['file'] === 'vmlinuz' && 'complete' in line)
    t.match(loaded, { mac, complete: true }, 'it gets its script and its kernel')
    t.match(screen, /10\.77\.0\.[45]\d/, 'with an address from dnsmasq')
  },
)
