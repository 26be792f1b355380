/** A virtual machine that boots Debian from its disk and executes commands from a serial port. */
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import type { DebianDisk } from './debian-disk.ts'
import { start, type Lan } from './lan.ts'

const bootMsMax = 600_000
const commandMsMax = 120_000
/** Without a limit, QEMU takes up to 1.9 GiB for translated code. */
const translationCacheMb = 512
const consoleLinesShown = 40

const unusedUnits = [
  ...['docker', 'containerd', 'ssh', 'e2scrub_reap', 'ldconfig'].map((name) => `${name}.service`),
  ...['logind', 'timesyncd', 'binfmt', 'networkd'].map((name) => `systemd-${name}.service`),
]
/** Kernel arguments for a machine that needs no Docker, and whose network the test configures. */
export const fastBoot = [
  'mitigations=off cloud-init=disabled',
  // On a busy computer, udev may need more than systemd's 90 seconds to report the second disk.
  'systemd.default_device_timeout_sec=600',
  ...unusedUnits.map((unit) => `systemd.mask=${unit}`),
]

export interface DebianMachineOptions {
  readonly lan: Lan
  readonly tap: string
  readonly mac: string
  readonly uuid: string
  readonly disk: DebianDisk
  /** The file of a second, read-only disk (`mediaDisk`). */
  readonly media: string
  readonly memoryMb: number
  readonly cpus: number
  readonly kernelArguments?: readonly string[]
  /** The file with the output of kernel and systemd. */
  readonly consoleFile: string
}

export interface CommandResult {
  readonly code: number
  /** Standard output and standard error, in the order of their arrival. */
  readonly output: string
}

export interface DebianMachine {
  /** Runs a bash script as root until it ends. Only one script runs at a time. */
  run(script: string, timeoutMs?: number): Promise<CommandResult>
  /** Same as `run`, but rejects unless the exit code is 0. */
  runOrThrow(script: string, timeoutMs?: number): Promise<string>
  powerOff(): Promise<void>
}

/** Resolves when the machine accepts commands. Writes to its disk are discarded at power-off. */
export async function bootDebian(options: DebianMachineOptions): Promise<DebianMachine> {
  const qemu = start(
    [...options.lan.commandPrefix, ...qemuArguments(options)],
    ['pipe', 'pipe', 'inherit'],
  )
  const { stdin, stdout } = qemu
  if (stdin === null || stdout === null)
    throw new Error('QEMU was started without pipes for the serial line')
  const ended = once(qemu, 'exit')
  const lines = createInterface({ input: stdout })[Symbol.asyncIterator]()

  const nextLine = async (what: string, timeoutMs: number): Promise<string> => {
    const timeout = AbortSignal.timeout(timeoutMs)
    const next = await Promise.race([
      lines.next(),
      once(timeout, 'abort').then(() => undefined),
      ended.then(() => undefined),
    ])
    if (next !== undefined && next.done !== true) return next.value.trim()
    const console = (await readFile(options.consoleFile, 'utf8')).trimEnd().split('\n')
    const why = timeout.aborted ? `not within ${timeoutMs / 1000} s` : 'the machine ended'
    throw new Error(`${what}: ${why}\n${console.slice(-consoleLinesShown).join('\n')}`)
  }

  const run = async (script: string, timeoutMs = commandMsMax): Promise<CommandResult> => {
    stdin.write(`${Buffer.from(script).toString('base64')}\n`)
    const response = await nextLine(script, timeoutMs)
    const [code = '', output = ''] = response.split(' ')
    return { code: Number(code), output: Buffer.from(output, 'base64').toString('utf8') }
  }
  while ((await nextLine('the machine boots', bootMsMax)) !== 'ready');
  return {
    run,
    runOrThrow: async (script, timeoutMs) => {
      const { code, output } = await run(script, timeoutMs)
      if (code !== 0) throw new Error(`${script}: code ${code}\n${output}`)
      return output
    },
    powerOff: async () => {
      qemu.kill('SIGKILL')
      await ended
    },
  }
}

function qemuArguments(machine: DebianMachineOptions): string[] {
  const { disk } = machine
  // Docker refuses to start containers when the kernel has AppArmor but `apparmor_parser` is missing.
  const kernelArguments = [
    'root=/dev/vda console=ttyS0 net.ifnames=0 apparmor=0 selinux=0 quiet',
    ...(machine.kernelArguments ?? []),
  ].join(' ')
  const options: readonly (readonly [string, string])[] = [
    ['-accel', `tcg,thread=multi,tb-size=${translationCacheMb}`],
    ['-machine', 'pc,graphics=off'],
    ['-display', 'none'],
    ['-m', String(machine.memoryMb)],
    ['-smp', String(machine.cpus)],
    ['-uuid', machine.uuid],
    ['-kernel', disk.kernel],
    ['-initrd', disk.initramfs],
    ['-append', kernelArguments],
    ['-drive', `file=${disk.disk},format=raw,if=virtio,snapshot=on`],
    ['-drive', `file=${machine.media},format=raw,if=virtio,readonly=on`],
    ['-serial', `file:${machine.consoleFile}`],
    ['-chardev', 'stdio,id=commands,signal=off'],
    ['-serial', 'chardev:commands'],
    ['-netdev', `tap,id=lan,ifname=${machine.tap},script=no,downscript=no`],
    ['-device', `virtio-net-pci,netdev=lan,mac=${machine.mac}`],
    ['-device', 'virtio-rng-pci'],
  ]
  return ['qemu-system-x86_64', '-nodefaults', '-no-user-config', ...options.flat()]
}
