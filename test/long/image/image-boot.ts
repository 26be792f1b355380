/**
 * Boots diskless virtual machines from the system image over the network. dnsmasq gives them
 * addresses, and this script serves the boot files. A shell script replaces the agent, because only
 * the image is tested: its Docker must run a container, and a binary with a wrong digest must not
 * start.
 *
 *     node scripts/run.mjs test/long/image/image-boot.ts [IMAGE]      (as root)
 */
import { spawn, spawnSync } from 'node:child_process'
import type { ChildProcess } from 'node:child_process'
import { createReadStream, mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { Assets } from '../../../src/node/assets/assets.ts'
import type { StoredImage } from '../../../src/node/assets/assets.ts'
import { readTarZstd } from '../../../src/platform/files/archive.ts'
import { digestOfFile, newSha256, sha256OfText } from '../../../src/platform/crypto/digest.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'

const namespace = 'jangada-image-boot'
const bridge = 'lan0'
const address = '10.77.0.1'
const server = `http://${address}:8080`
const bootMsMax = 240_000

/**
 * The script that replaces the agent. It imports a small image into the engine, and runs a container
 * from it.
 */
const testAgent = `#!/bin/sh
echo "test agent: started with: $*"
until docker info >/dev/null 2>&1; do sleep 0.5; done
echo "test agent: engine $(docker info -f '{{.ServerVersion}} {{.Driver}} {{.LiveRestoreEnabled}}')"
tar -C / -c usr/bin/dash usr/lib/x86_64-linux-gnu/libc.so.6 lib lib64 bin \\
  usr/lib64/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 2>/dev/null | docker import - hello >/dev/null
docker run --rm hello /usr/bin/dash -c 'echo "test agent: container output $((6 * 7))"'
systemctl --failed --no-legend --plain | sed 's/^/test agent: failed unit /'
echo 'test agent: done'
exec sleep infinity
`

interface BootCase {
  readonly name: string
  readonly nic: string
  readonly binarySha256: string
  /** The console line that ends the test. */
  readonly lastLine: RegExp
  /** The console must contain all of these. */
  readonly expected: readonly RegExp[]
}

const bootCases: readonly BootCase[] = [
  {
    name: 'a machine with a virtio network card runs a container',
    nic: 'virtio-net-pci',
    binarySha256: sha256OfText(testAgent),
    lastLine: /test agent: done/,
    expected: [
      /test agent: started with: daemon --state-dir/,
      /overlay2 true/,
      /container output 42/,
    ],
  },
  {
    name: 'a machine with an Intel network card runs a container',
    nic: 'e1000e',
    binarySha256: sha256OfText(testAgent),
    lastLine: /test agent: done/,
    expected: [
      /test agent: started with: daemon --state-dir/,
      /overlay2 true/,
      /container output 42/,
    ],
  },
  {
    name: 'a jangada binary with the wrong digest does not run',
    nic: 'virtio-net-pci',
    binarySha256: '0'.repeat(64),
    lastLine: /FAILED: no jangada binary|test agent/,
    expected: [/FAILED: no jangada binary/],
  },
]

function script(image: StoredImage, bootCase: BootCase): string {
  const url = (name: string): string =>
    `${server}/${image.manifest.files.find((file) => file.name === name)?.sha256 ?? ''}`
  const root = url('root.squashfs')
  const args = [
    image.manifest.bootArguments,
    'console=ttyS0,115200',
    'BOOTIF=01-${net0/mac:hexhyp}',
    `jangada.root=${root}`,
    `jangada.sha256=${root.slice(-64)}`,
    `jangada.binary=${server}/jangada`,
    `jangada.binary_sha256=${bootCase.binarySha256}`,
    `jangada.time=${Math.floor(Date.now() / 1000)}`,
  ]
  return [
    '#!ipxe',
    `kernel ${url('vmlinuz')} ${args.join(' ')}`,
    `initrd --name initrd.img ${url('initrd.img')}`,
    'boot',
    '',
  ].join('\n')
}

/** Serves the boot files over HTTP. `text` returns the iPXE script of the current test. */
async function serve(assets: Assets, text: () => string): Promise<void> {
  const http = createServer((request, response) => {
    const name = (request.url ?? '/').slice(1)
    const fixedContent = { script: text(), jangada: testAgent }[name]
    if (fixedContent !== undefined) {
      response.setHeader('content-length', utf8(fixedContent).length)
      response.end(fixedContent)
      return
    }
    assets.open(name).then(
      (stream) => {
        response.setHeader('content-length', stream.size)
        Readable.from(stream.chunks).pipe(response)
      },
      () => response.writeHead(404).end(),
    )
  })
  await new Promise<void>((resolve) => http.listen(8080, address, resolve))
}

function startDhcp(): ChildProcess {
  return spawn(
    'dnsmasq',
    [
      '--no-daemon',
      '--conf-file=/dev/null',
      '--port=0',
      `--interface=${bridge}`,
      '--bind-interfaces',
      '--dhcp-range=10.77.0.50,10.77.0.99,1h',
      '--dhcp-leasefile=/dev/null',
      `--dhcp-boot=${server}/script`,
    ],
    { stdio: 'ignore' },
  )
}

/**
 * Boots one machine. Returns its console lines, each prefixed with the seconds since power-on.
 */
async function boot(bootCase: BootCase): Promise<readonly string[]> {
  const network = 'tap,id=lan,ifname=tap0,script=no,downscript=no'
  const machine = spawn(
    'qemu-system-x86_64',
    [
      ['-accel', 'tcg,thread=multi,tb-size=512'],
      ['-m', '1536'],
      ['-smp', '2'],
      '-nodefaults',
      '-no-reboot',
      ['-display', 'none'],
      ['-vga', 'none'],
      ['-serial', 'stdio'],
      ['-netdev', network],
      ['-device', `${bootCase.nic},netdev=lan,bootindex=1`],
    ].flat(),
    { stdio: ['ignore', 'pipe', 'inherit'] },
  )
  const startedMs = performance.now()
  const timeout = setTimeout(() => machine.kill(), bootMsMax)
  const lines: string[] = []
  for await (const line of createInterface({ input: machine.stdout })) {
    const seconds = ((performance.now() - startedMs) / 1000).toFixed(1).padStart(6)
    // The kernel is quiet, so each of its lines is about a fault.
    if (!/jangada|test agent|\[ *\d+\.\d+\]/.test(line)) continue
    lines.push(`${seconds} s ${line.trim()}`)
    console.log(`  ${lines.at(-1)}`)
    if (bootCase.lastLine.test(line) || /Kernel panic/.test(line)) machine.kill()
  }
  clearTimeout(timeout)
  return lines
}

/** The part of this script that runs in the network namespace. */
async function runInNamespace(archive: string): Promise<number> {
  const directory = mkdtempSync(path.join(tmpdir(), 'image-boot-'))
  let dhcp: ChildProcess | undefined
  let failed = 0
  try {
    const disk = directoryDisk(directory)
    const assets = await Assets.open({ disk, newSha256, unpack: readTarZstd, wallMs: Date.now })
    const { sha256 } = await digestOfFile(archive)
    const image = await assets.importImage(createReadStream(archive), sha256)
    console.log(`image ${image.manifest.version}`)
    let text = ''
    await serve(assets, () => text)
    dhcp = startDhcp()
    for (const bootCase of bootCases) {
      text = script(image, bootCase)
      console.log(bootCase.name)
      const output = (await boot(bootCase)).join('\n')
      const missing = bootCase.expected.filter((pattern) => !pattern.test(output))
      for (const pattern of missing) console.log(`  MISSING: ${pattern.source}`)
      if (missing.length > 0 || /failed unit/.test(output)) failed += 1
    }
  } finally {
    dhcp?.kill()
    rmSync(directory, { recursive: true, force: true })
  }
  console.log(`${bootCases.length - failed} passed, ${failed} failed`)
  return failed === 0 ? 0 : 1
}

/** Creates a LAN in a network namespace, runs this script there, and removes the LAN. */
function createLanAndRun(archive: string): number {
  const ip = (...args: string[]): void => {
    const result = spawnSync('ip', args, { stdio: ['ignore', 'inherit', 'inherit'] })
    if (result.status !== 0) throw new Error(`ip ${args.join(' ')} failed`)
  }
  ip('netns', 'add', namespace)
  try {
    ip('-n', namespace, 'link', 'set', 'lo', 'up')
    ip('-n', namespace, 'link', 'add', bridge, 'type', 'bridge', 'stp_state', '0')
    ip('-n', namespace, 'addr', 'add', `${address}/24`, 'dev', bridge)
    ip('netns', 'exec', namespace, 'ip', 'tuntap', 'add', 'tap0', 'mode', 'tap')
    ip('-n', namespace, 'link', 'set', 'tap0', 'master', bridge, 'up')
    ip('-n', namespace, 'link', 'set', bridge, 'up')
    const self = [process.execPath, import.meta.filename, archive, 'inside']
    const run = spawnSync('ip', ['netns', 'exec', namespace, ...self], { stdio: 'inherit' })
    return run.status ?? 1
  } finally {
    ip('netns', 'del', namespace)
  }
}

const [, , archive = 'dist/jangada-image.tar.zst', mode] = process.argv
process.exit(mode === 'inside' ? await runInNamespace(archive) : createLanAndRun(archive))
