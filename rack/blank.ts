/**
 * A blank machine of the rack: a QEMU virtual machine without an operating system or boot settings, and with an empty
 * disk or none. Everything that it runs comes over the rack's LAN: there is no -kernel, -initrd, -append, -cdrom or
 * -virtfs. -fw_cfg only disables firmware features.
 */
import { mkdir, open } from 'node:fs/promises'
import path from 'node:path'
import { type CgroupLayout, cgroupDirs, createCgroups } from './processes/cgroups.ts'
import { enableControllers, raiseCpuWeight, withCgroups } from './processes/cgroups.ts'
import { firmwareArguments, prepareFirmware, qemuProgram } from './firmware.ts'
import { cgroupName, portName, rackPaths } from './names.ts'
import { addTap, inNetwork, removePort } from './network/network.ts'
import { type ProcessRef, isAlive, startDetached } from './processes/processes.ts'
import { withRackClock } from './slow-clock.ts'
import { type BlankSpec, type RackSpec, writeBoot } from './spec.ts'
import { tail } from './processes/logs.ts'
import { type RackDependencies, rackError, until } from './until.ts'

/**
 * The limit of QEMU's cache for translated code. Without a limit, QEMU uses up to 1.9 GiB. With 128 MB the
 * code of the agent and of Docker does not fit: QEMU translates it again and again, and the machine misses
 * its heartbeats.
 */
const translationCacheMb = 512
/** UEFI takes several seconds until its first output, and longer on a busy computer. */
const startTimeoutMs = 60_000
/**
 * The CPU weight of an emulated machine, relative to a host of the rack. An emulated machine is ten times slower than a
 * real one, but its services have the same time limits, and would exceed them on a busy computer without this extra
 * weight.
 */
const cpuWeightFactor = 4

/** Kernel arguments that make an emulated machine faster. */
export const emulationArguments = [
  // With address space randomization, QEMU translates each library again for every process.
  'norandmaps',
  // The mitigations protect against flaws that an emulated processor does not have.
  'mitigations=off',
  // The kernel's timer check fails when timer interrupts come late, as they do with a slow clock (`slow-clock.ts`).
  'no_timer_check',
  // Docker's Go runtime sleeps for microseconds. Each wake-up is a task switch, which empties QEMU's address caches.
  'highres=off',
  // Skip the zeroing of memory allocations, and the kernel's crypto self-tests.
  'init_on_alloc=0',
  'cryptomgr.notests',
  // udev would load these drivers while the node and the engine start. An emulated machine needs none of them.
  'modprobe.blacklist=kvm_amd,powernow_k8,acpi_cpufreq,edac_mce_amd,i2c_piix4,i2c_i801',
] as const

/** Gives a process a private /dev/shm, because libfaketime leaves files there when the process is killed. */
const withOwnSharedMemory = [
  'unshare',
  '--mount',
  ['--propagation', 'slave'],
  'sh',
  ['-c', 'mount -t tmpfs tmpfs /dev/shm && exec "$@"'],
  'sh',
].flat()

export const serialLog = (rack: RackSpec, blank: string): string =>
  path.join(rackPaths(rack.stateDir).blank(blank), 'serial.log')

/** The machine's SMBIOS serial number, such as `RACK b1`. It contains a space, as some real ones do. */
export const serialNumberOf = ({ name }: BlankSpec): string => `RACK ${name}`

/** The machine's disk image is next to its serial log. */
export const diskFile = (serialFile: string): string =>
  path.join(path.dirname(serialFile), 'disk.img')

/** Creates the machine's disk image as a sparse file, if it is missing. */
async function createDisk(file: string, bytes: number): Promise<void> {
  await using handle = await open(file, 'a')
  if ((await handle.stat()).size === 0) await handle.truncate(bytes)
}

/**
 * A simulated power cut kills only QEMU, and the written data survives in this computer's page cache. So QEMU can
 * safely ignore the machine's flush requests, which would slow down a busy computer.
 */
const diskArguments = (file: string): (readonly [string, string])[] => [
  ['-drive', `id=disk,if=none,format=raw,cache=unsafe,discard=unmap,file=${file}`],
  ['-device', 'virtio-blk-pci,drive=disk,bootindex=2'],
]

/**
 * The arguments of QEMU. The firmware's screen output goes to the serial line, so that one file shows all
 * stages of a boot.
 */
export function qemuArguments(blank: BlankSpec, serialFile: string): string[] {
  const options: readonly (readonly [string, string])[] = [
    ['-accel', `tcg,thread=multi,tb-size=${translationCacheMb}`],
    ['-display', 'none'],
    ['-m', String(blank.memoryMb)],
    ['-smp', String(blank.cpus)],
    ['-uuid', blank.uuid],
    ['-smbios', `type=1,serial=${serialNumberOf(blank)}`],
    ['-chardev', `file,id=serial,path=${serialFile},append=on`],
    ['-serial', 'chardev:serial'],
    ['-netdev', `tap,id=lan,ifname=${portName(blank.name)},script=no,downscript=no`],
    ...firmwareArguments(blank.firmware ?? 'bios', { mac: blank.mac, serialFile }),
    // If nothing boots, a BIOS tries again after this many milliseconds, as servers do with "boot retry".
    ['-boot', 'reboot-timeout=5000'],
    ...(blank.diskBytes === undefined ? [] : diskArguments(diskFile(serialFile))),
  ]
  return [qemuProgram(blank.firmware), '-nodefaults', '-no-user-config', ...options.flat()]
}

/** Switches the machine on. After each power cycle, output is appended to the same serial log. */
export async function startBlank(
  deps: RackDependencies,
  layout: CgroupLayout,
  rack: RackSpec,
  blank: BlankSpec,
  devices: readonly string[],
): Promise<ProcessRef> {
  const directory = rackPaths(rack.stateDir).blank(blank.name)
  const cgroup = cgroupName(rack.name, blank.name)
  await mkdir(directory, { recursive: true })
  await enableControllers(layout)
  await createCgroups(layout, cgroup)
  await raiseCpuWeight(layout, cgroup, cpuWeightFactor)
  await removePort(rack.switch.pid, blank.name)
  await addTap(rack.switch.pid, blank.name)
  const serialFile = serialLog(rack, blank.name)
  if (blank.diskBytes !== undefined) await createDisk(diskFile(serialFile), blank.diskBytes)
  await prepareFirmware(blank.firmware ?? 'bios', serialFile)
  const qemu = withRackClock(rack.slowClock, deps.clock.wallMs(), qemuArguments(blank, serialFile))
  const wrapper = rack.slowClock === undefined ? [] : withOwnSharedMemory
  const argv = [...inNetwork(rack.switch.pid), ...wrapper, ...qemu, ...devices]
  const log = path.join(directory, 'qemu.log')
  const vm = await startDetached(withCgroups(cgroupDirs(layout, cgroup), argv), log)
  await writeBoot(directory, { init: vm })
  const what = `the firmware of ${blank.name} runs`
  await until(deps.clock, { what, timeoutMs: startTimeoutMs }, async () => {
    if (!(await isAlive(vm))) throw rackError(`QEMU ended immediately: ${await tail(log, 10)}`)
    const serialLine = await tail(serialLog(rack, blank.name), 1)
    return serialLine === '' ? undefined : true
  })
  return vm
}
