/**
 * Cuts the power of a virtual machine at random moments while it writes new OS versions to the A/B boot slots
 * of its disk. Each time, the machine must then start from this disk, with all files intact.
 *
 *     npm run test:long -- boot-slots [--cuts 20] [--seed N]      (as root)
 */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { SeededRandom } from '../../support/random.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { defaultCacheDirectory, packagesStep } from '../../../src/tools/image/build.ts'
import { StepCache } from '../../../src/tools/image/cache.ts'
import { indexModules, kernelRelease } from '../../../src/tools/image/kernel.ts'
import { createBootDisk, prepareLoaders } from '../../support/boot-disk.ts'

const { values: options } = parseArgs({
  options: {
    cuts: { type: 'string', default: '20' },
    seed: { type: 'string', default: '1' },
  },
})
const cuts = Number(options.cuts)
const random = new SeededRandom(Number(options.seed))
const vmTimeoutMs = 300_000

/** Kernel modules for the disk and its file system, and for reading the host's files over 9p. */
const modules = ['virtio_pci', 'virtio_blk', 'crc32c_generic', 'ext4', '9pnet_virtio', '9p']

/**
 * The init script of the machine. If GRUB has booted the machine from a slot, the script checks the files of that slot.
 * Otherwise it writes OS versions to the slots.
 */
const initScript = `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs devtmpfs /dev
mount -t proc proc /proc
mount -t sysfs sysfs /sys
argument() { tr ' ' '\\n' </proc/cmdline | sed -n "s/^$1=//p"; }
# The kernel's log reaches the console before the power is off. A line that was written to the terminal may not.
report() { echo "<2>test: $1" >/dev/kmsg; poweroff -f; }
check() {
  digest=$(sha256sum <"$1")
  [ "\${digest%% *}" = "$(argument "$2")" ] || report "$1 is damaged"
}
if [ -e /local ]; then
  check /local/root.squashfs jangada.sha256
  check /local/jangada jangada.binary_sha256
  report "started $(argument version) from slot $(argument jangada.slot)"
fi
while read -r module; do insmod "/modules/$module"; done </modules/order
until [ -b /dev/vda3 ]; do sleep 0.1; done
mkdir -p /root
mount -t 9p -o ro,trans=virtio,version=9p2000.L,msize=512000,cache=loose host /root
mount -t ext4 /dev/vda3 /root/mnt
for directory in dev proc sys; do mount --bind /$directory /root/$directory; done
mount -t tmpfs tmpfs /root/run
chroot /root "$(argument node)" "$(argument program)" "$(argument first)" "$(argument files)"
poweroff -f
`

function run(program: string, ...args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(program, args, { encoding: 'utf8' })
  if (status !== 0) throw new Error(`${program}: ${error?.message ?? stderr}`)
  return stdout
}

/** Writes `vmlinuz`, `initrd.img` and `loaders` into `directory`. */
async function prepareFiles(directory: string): Promise<void> {
  const clock = systemClock()
  const cache = new StepCache(defaultCacheDirectory, clock, () => undefined)
  const step = {
    architecture: 'amd64' as const,
    cacheDirectory: defaultCacheDirectory,
    refresh: false,
    clock,
  }
  const packages = (await packagesStep(cache, step)).directory
  const kernel = path.join(packages, 'kernel')
  const release = await kernelRelease(kernel)
  await indexModules(kernel, release)
  copyFileSync(path.join(kernel, 'boot', `vmlinuz-${release}`), path.join(directory, 'vmlinuz'))
  const tree = path.join(directory, 'initramfs')
  for (const name of ['bin', 'dev', 'proc', 'sys', 'modules'])
    mkdirSync(path.join(tree, name), { recursive: true })
  copyFileSync(path.join(packages, 'busybox/bin/busybox'), path.join(tree, 'bin/busybox'))
  const listing = run('modprobe', '-d', kernel, '-S', release, '-a', '-D', ...modules)
  const files = new Set([...listing.matchAll(/^insmod (\S+)/gm)].map(([, file = '']) => file))
  for (const file of files) copyFileSync(file, path.join(tree, 'modules', path.basename(file)))
  const order = [...files].map((file) => `${path.basename(file)}\n`).join('')
  writeFileSync(path.join(tree, 'modules/order'), order)
  writeFileSync(path.join(tree, 'init'), initScript)
  chmodSync(path.join(tree, 'init'), 0o755)
  const pack = 'cd "$1" && find . | cpio -o -H newc --quiet -R 0:0 | gzip -1 >"$2"'
  run('sh', '-c', pack, 'pack', tree, path.join(directory, 'initrd.img'))
  await prepareLoaders(directory)
}

interface Machine {
  readonly process: ChildProcess
  /** The lines that begin with `test:`, without that prefix. The iterator ends when the machine is off. */
  readonly lines: AsyncIterator<string>
}

function startMachine(disk: string, extraQemuArguments: readonly string[]): Machine {
  const args = [
    ['-accel', 'tcg,thread=multi'],
    ['-machine', 'pc'],
    ['-m', '1024'],
    ['-smp', '2'],
    '-nodefaults',
    '-no-reboot',
    ['-display', 'none'],
    ['-serial', 'stdio'],
    ['-drive', `file=${disk},format=raw,if=virtio`],
    ...extraQemuArguments,
  ].flat()
  const process = spawn('qemu-system-x86_64', args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const timeout = setTimeout(() => process.kill('SIGKILL'), vmTimeoutMs)
  async function* testLines() {
    const console: string[] = []
    for await (const line of createInterface({ input: process.stdout })) {
      console.push(line)
      const text = /test: (.*)/.exec(line)?.[1]
      if (text !== undefined) yield text.trim()
    }
    clearTimeout(timeout)
    if (!console.some((line) => /test: /.test(line))) throw new Error(console.slice(-40).join('\n'))
  }
  return { process, lines: testLines() }
}

interface Progress {
  /** The last version that was stored completely. */
  stored: number
  /** The machine's activity at the time of the power cut. */
  phase: string
}

/** The longest time that storing a version has taken so far. It bounds the random delay before a power cut. */
let longestWriteMs = 5000

async function storeUntilPowerCut(
  directory: string,
  disk: string,
  firstVersion: number,
): Promise<Progress> {
  const program = path.join(import.meta.dirname, '../machines/slot-writer.ts')
  const kernelArguments = [`node=${process.execPath}`, `program=${program}`, `files=${directory}`]
  const machine = startMachine(
    disk,
    [
      ['-kernel', path.join(directory, 'vmlinuz')],
      ['-initrd', path.join(directory, 'initrd.img')],
      [
        '-append',
        `console=ttyS0 quiet panic=-1 first=${firstVersion} ${kernelArguments.join(' ')}`,
      ],
      ['-virtfs', 'local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap'],
    ].flat(),
  )
  const progress: Progress = { stored: firstVersion - 1, phase: '' }
  // The first version must be complete, because an empty disk cannot boot.
  const isFirst = firstVersion === 1
  let cut: Promise<void> | undefined
  let startedMs = performance.now()
  for (
    let line = await machine.lines.next();
    line.done !== true;
    line = await machine.lines.next()
  ) {
    progress.phase = line.value
    const stored = /^stored (\d+)$/.exec(line.value)?.[1]
    if (stored !== undefined) {
      progress.stored = Number(stored)
      longestWriteMs = Math.max(longestWriteMs, performance.now() - startedMs)
    }
    if (line.value.startsWith('storing')) startedMs = performance.now()
    if (cut === undefined && (!isFirst || stored !== undefined)) {
      cut = pause(random.fraction() * 1.5 * longestWriteMs).then(() => {
        machine.process.kill('SIGKILL')
      })
    }
  }
  await cut
  // An interrupted write counts too. Otherwise, once the computer has slowed down, no cut would hit the end of a write.
  longestWriteMs = Math.max(longestWriteMs, performance.now() - startedMs)
  return progress
}

/** Starts the machine from its disk. Returns the version and the slot that ran. */
async function startFromDisk(disk: string): Promise<{ version: number; slot: string }> {
  const machine = startMachine(disk, [])
  const output: string[] = []
  for (let line = await machine.lines.next(); line.done !== true; line = await machine.lines.next())
    output.push(line.value)
  const [, version, slot = ''] = /^started (\d+) from slot ([ab])$/.exec(output.join('\n')) ?? []
  if (version === undefined) throw new Error(`the machine did not start: ${output.join('; ')}`)
  return { version: Number(version), slot }
}

const directory = mkdtempSync(path.join(tmpdir(), 'jangada-boot-slots-'))
try {
  await prepareFiles(directory)
  const disk = path.join(directory, 'disk.img')
  const content = path.join(directory, 'content')
  mkdirSync(content)
  createBootDisk({ file: disk, megabytes: 1500, content })
  const phases = new Map<string, number>()
  let nextVersion = 1
  for (let cut = 1; cut <= cuts; cut += 1) {
    const { stored, phase } = await storeUntilPowerCut(directory, disk, nextVersion)
    const { version, slot } = await startFromDisk(disk)
    if (version < stored || version > stored + 1)
      throw new Error(`cut ${cut}: version ${stored} was stored, but ${version} started`)
    const kind = phase.replace(/ \d+$/, '')
    phases.set(kind, (phases.get(kind) ?? 0) + 1)
    console.log(`power cut ${cut} after "${phase}": version ${version} starts from slot ${slot}`)
    nextVersion = Math.max(version, stored) + 1
  }
  const summary = [...phases].map(([phase, count]) => `${count} after "${phase}"`).join(', ')
  console.log(`${cuts} power cuts (${summary}), and the machine started each time`)
} finally {
  rmSync(directory, { recursive: true, force: true })
}
