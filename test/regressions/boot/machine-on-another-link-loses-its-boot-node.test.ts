/**
 * A machine that `vlan=` or `ip=` had moved to another link knew only one boot node there, and restarted when that node
 * failed. If `ip=` named a second card, the machine could not join at all: its nonce was for the card that had booted.
 *
 * The nodes are real, and the machines run the functions of the initramfs. A second cable stands for the VLAN, because a
 * build machine's kernel may lack 802.1Q.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import t from 'tap'
import type { Test } from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { imageFileNames } from '../../../src/base/machines/image-manifest.ts'
import { smallImage } from '../../node/assets/small-image.ts'
import { cannotMakeNamespaces, makeNamespace, runIn } from '../../node/boot/namespaces.ts'
import { initramfsShell } from '../../tools/image/initramfs-shell.ts'

t.setTimeout(300_000)

const jangada = path.join(import.meta.dirname, '../../../dist/jangada')
/** Only the node that fails serves the first link. Both nodes serve the second link. */
const addresses = { onFirstLink: '10.78.0.2', failing: '10.77.0.2', surviving: '10.77.0.1' }

interface Host {
  readonly namespace: string
  /** Its path is short, because the length of a socket path is limited. */
  readonly directory: string
}

function makeHost(t: Test): Host {
  const directory = mkdtempSync(path.join(tmpdir(), 'links-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  return { namespace: makeNamespace(t), directory }
}

const ip = (namespace: string, ...commands: string[]): unknown =>
  execFileSync('ip', ['-n', namespace, '-batch', '-'], { input: commands.join('\n') })

/** Creates a switch. The result connects a new card of a host with it. */
function makeLink(t: Test) {
  const namespace = makeNamespace(t)
  ip(namespace, 'link add lan up type bridge')
  return (host: Host, card: string, mac: string, address?: string): void => {
    const peer = `name ${card} address ${mac} netns ${host.namespace}`
    ip(namespace, `link add p${mac.replaceAll(':', '')} master lan up type veth peer ${peer}`)
    ip(host.namespace, `link set ${card} up`)
    if (address !== undefined) ip(host.namespace, `address add ${address}/24 dev ${card}`)
  }
}

/** Runs `jangada daemon` until the test ends. */
function startNode(t: Test, { namespace, directory }: Host, options: string, commandLine = '') {
  writeFileSync(path.join(directory, 'cmdline'), commandLine)
  const script = `mount --bind cmdline /proc/cmdline
exec "$0" daemon --state-dir state --socket api.sock --docker-socket none ${options} 2>&1`
  const child = spawn('ip', ['netns', 'exec', namespace, 'sh', '-ec', script, jangada], {
    cwd: directory,
  })
  const ended = once(child, 'close')
  let log = ''
  child.stdout.on('data', (text: Buffer) => (log += text.toString()))
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL')
    await ended
  }
  t.teardown(kill)
  // A node that ends by itself has failed.
  child.on('close', (code) => code === null || t.fail(log))
  return { kill, log: () => log }
}

/** Repeats `attempt` until its output matches `pattern`. Resolves with the first group. */
async function untilOutput(pattern: RegExp, attempt: () => Promise<{ output: string }>) {
  for (let attempts = 1; ; attempts += 1) {
    const { output } = await attempt()
    const match = pattern.exec(output)
    if (match !== null) return match[1] ?? ''
    if (attempts === 100) throw new Error(`the output does not match ${pattern}: ${output}`)
    await pause(250)
  }
}

const onNode = ({ namespace, directory }: Host, command: string) =>
  runIn(namespace, jangada, ...command.split(' '), `--endpoint=unix://${directory}/api.sock`)

async function startCluster(t: Test) {
  const [surviving, failing] = [makeHost(t), makeHost(t)]
  const [toFirstLink, toSecondLink] = [makeLink(t), makeLink(t)]
  toFirstLink(failing, 'eth0', '02:00:00:00:00:01', addresses.onFirstLink)
  toSecondLink(failing, 'eth1', '02:00:00:00:00:02', addresses.failing)
  toSecondLink(surviving, 'eth1', '02:00:00:00:00:03', addresses.surviving)
  const init = [
    'init',
    '--no-check',
    '--state-dir',
    `${surviving.directory}/state`,
    '--address',
    addresses.surviving,
  ]
  t.match(await runIn(surviving.namespace, jangada, ...init), { code: 0 })
  startNode(t, surviving, '--name surviving --link eth1')
  const token = await untilOutput(/(J1\.\S+)/, () => onNode(surviving, 'token add --voter'))
  writeFileSync(path.join(failing.directory, 'token'), token)
  const join = `--address ${addresses.failing} --join ${addresses.surviving} --token-file token`
  const links = '--link eth0 --link eth1 --kernel-argument ip=eth1:dhcp'
  const { kill } = startNode(t, failing, `--name failing ${join} ${links}`)
  const files = Object.fromEntries(imageFileNames.map((name) => [name, utf8(name)]))
  const image = await smallImage(t.testdir(), files)
  t.match(await onNode(surviving, `boot image import ${image.file} --sha256 ${image.sha256}`), {
    code: 0,
  })
  const failBootNode = async (): Promise<void> => {
    await kill()
    ip(failing.namespace, 'link set eth0 down', 'link set eth1 down')
  }
  return { toFirstLink, toSecondLink, failBootNode }
}

/** Does what iPXE does on the first link. Resolves with the kernel arguments. */
async function loadScript(t: Test, { namespace }: Host, mac: string): Promise<string> {
  const shell = await initramfsShell(t)
  const script = `udhcpc -i eth0 -s /bin/on-lease -x 0x4d:69505845 -nqf -t 1 -T 1 &&
wget -qO- http://${addresses.onFirstLink}:7380/boot/script.ipxe?mac=${mac}
ip address flush dev eth0`
  // The script names the surviving node as soon as that node has reported its files.
  return untilOutput(/vmlinuz\?\S+ (.*jangada\.links=\S+,.*) \|\|/, () =>
    shell.run(script, { namespace }),
  )
}

t.test(
  'machines on another link outlive their boot node',
  { skip: cannotMakeNamespaces },
  async (t) => {
    const { toFirstLink, toSecondLink, failBootNode } = await startCluster(t)
    const machines = [
      {
        name: 'the same MAC address, as on a VLAN',
        macs: ['52:54:00:00:01:01', '52:54:00:00:01:01'],
      },
      { name: 'a second card', macs: ['52:54:00:00:02:01', '52:54:00:00:02:02'] },
    ].map((machine) => ({ ...machine, host: makeHost(t), kernelArguments: '' }))
    t.jobs = machines.length
    await Promise.all(
      machines.map((machine) =>
        t.test(`a machine with ${machine.name} gets its script`, async (t) => {
          const [first = '', second = ''] = machine.macs
          toFirstLink(machine.host, 'eth0', first)
          toSecondLink(machine.host, 'eth1', second)
          machine.kernelArguments = await loadScript(t, machine.host, first)
        }),
      ),
    )
    await failBootNode()
    for (const { name, host, kernelArguments } of machines) {
      t.test(`a machine with ${name} downloads and joins at the other node`, async (t) => {
        const shell = await initramfsShell(t)
        const { code, output } = await shell.run(
          'stalled_seconds_max=30; configure_network && fetch $(argument jangada.root) /tmp/root $(argument jangada.sha256)',
          { kernelArguments, namespace: host.namespace },
        )
        if (!t.equal(code, 0, output)) return
        t.equal(readFileSync(path.join(shell.root, 'tmp/root'), 'utf8'), 'root.squashfs')
        const { log } = startNode(t, host, '', kernelArguments)
        await untilOutput(/waiting to be admitted/, async () => ({ output: log() }))
        t.notMatch(log(), 'nonce=', 'the log does not reveal the nonce')
      })
    }
  },
)
