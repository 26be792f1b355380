/**
 * A virtual machine starts GRUB from a disk, and GRUB chooses one of the two system versions on it (boot slots). Run
 * this test after a change in `grub/`.
 *
 *     npm run test:long -- grub-disk      (as root)
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import path from 'node:path'
import { createInterface } from 'node:readline'
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { encodeBootState } from '../../../src/core/disk-boot/boot-state.ts'
import { parseMac } from '../../../src/core/netboot/hardware.ts'
import { defaultProfile } from '../../../src/core/netboot/profiles/profile.ts'
import { renderGrubConfig, createGrubWriter } from '../../../src/core/netboot/scripts/grub.ts'
import { createIpxeWriter } from '../../../src/core/netboot/scripts/ipxe.ts'
import { readBootLoaders, readScriptTemplates } from '../../../src/daemon/boot/files.ts'
import { systemBlockDevices } from '../../../src/platform/host/block-devices.ts'
import { GrubResponse } from '../../../src/platform/http/grub-response.ts'
import { firmwareArguments, prepareFirmware, type Firmware } from '../../../rack/firmware.ts'
import { createBootDisk, prepareLoaders } from '../../support/boot-disk.ts'
import { makeEmptyDisk } from '../../support/empty-disk.ts'

t.setTimeout(240_000)
const directory = t.testdir()
const loaders = await prepareLoaders(directory)

interface Surroundings {
  /** Another disk, which BIOS tries first. The firmware tries the network next. */
  readonly firstDisk?: string
  /** The files served over TFTP, by name. */
  readonly files: Readonly<Record<string, string | Uint8Array>>
  /** The name or URL of the file that the firmware starts. */
  readonly bootFile: string
}

/**
 * Starts a machine whose slots hold the given GRUB configurations. They replace the real ones, which boot a kernel.
 * Returns the first `count` lines that contain `test:`.
 */
async function bootAndReadLines(
  slots: { a?: string; b?: string },
  count: number,
  firmware: Firmware = 'bios',
  surroundings?: Surroundings,
): Promise<string[]> {
  const content = path.join(directory, 'content')
  writeSlots(content, slots)
  const file = path.join(directory, 'disk.img')
  createBootDisk({ file, megabytes: 128, content, loaders })
  return bootDisk({ file, sectorBytes: 512 }, count, firmware, surroundings)
}

function writeSlots(content: string, slots: { a?: string; b?: string }): void {
  for (const [name, config] of Object.entries(slots)) {
    mkdirSync(path.join(content, 'boot', name), { recursive: true })
    writeFileSync(path.join(content, 'boot', name, 'slot.cfg'), config)
  }
  writeFileSync(path.join(content, 'boot/grub.cfg'), readFileSync('grub/disk.cfg'))
  const other = slots.b === undefined ? undefined : 'b'
  const state = { slot: 'a', other, tries: 0, machineArguments: ['x=1', 'y=2'] } as const
  writeFileSync(path.join(content, 'boot/grubenv'), encodeBootState(state))
}

async function bootDisk(
  { file, sectorBytes }: { readonly file: string; readonly sectorBytes: number },
  count: number,
  firmware: Firmware,
  surroundings?: Surroundings,
): Promise<string[]> {
  const sectors = `logical_block_size=${sectorBytes},physical_block_size=${sectorBytes}`
  const serialFile = path.join(directory, 'serial')
  await prepareFirmware(firmware, serialFile)
  const card = { mac: '02:77:00:00:01:01', serialFile }
  const options = [
    ['-accel', 'tcg'],
    ['-m', '256'],
    ['-display', 'none'],
    ['-netdev', networkOf(surroundings)],
    ...firmwareArguments(firmware, card).flat(),
    ['-smbios', 'type=1,serial=rack 7'],
    // Without this option, the BIOS repeats the output of GRUB on the serial line.
    ['-machine', 'graphics=on'],
  ].flat()
  const drive = [
    ['-drive', `id=disk,if=none,file=${file},format=raw`],
    ['-serial', 'stdio'],
    [
      '-device',
      `virtio-blk-pci,drive=disk,${sectors},bootindex=${surroundings === undefined ? 0 : 2}`,
    ],
  ].flat()
  if (surroundings?.firstDisk !== undefined) {
    const first = `id=first,if=none,file=${surroundings.firstDisk},format=raw,readonly=on`
    drive.push('-drive', first, '-device', 'virtio-blk-pci,drive=first,bootindex=0')
  }
  const machine = spawn('qemu-system-x86_64', ['-nodefaults', ...options, ...drive], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const lines: string[] = []
  for await (const line of createInterface({ input: machine.stdout })) {
    const text = /test: .*/.exec(line)?.[0]
    if (text !== undefined) lines.push(text.trim())
    if (lines.length === count) break
  }
  machine.kill('SIGKILL')
  return lines
}

/** Without `surroundings`, the network has no DHCP server. */
function networkOf(surroundings: Surroundings | undefined): string {
  if (surroundings === undefined) return 'user,id=lan,restrict=on,ipv4=off'
  const served = path.join(directory, 'served')
  for (const [name, content] of Object.entries(surroundings.files)) {
    mkdirSync(path.dirname(path.join(served, name)), { recursive: true })
    writeFileSync(path.join(served, name), content)
  }
  return `user,id=lan,tftp=${served},bootfile=${surroundings.bootFile}`
}

t.test('GRUB switches slots after three boots in which the node did not start', async (t) => {
  const config = 'echo "test: $name $tries $machine"\nreboot\n'
  t.same(await bootAndReadLines({ a: config, b: config }, 7), [
    'test: a x x=1 y=2',
    'test: a xx x=1 y=2',
    'test: a xxx x=1 y=2',
    'test: b x x=1 y=2',
    'test: b xx x=1 y=2',
    'test: b xxx x=1 y=2',
    'test: a x x=1 y=2',
  ])
})

t.test('the second slot starts immediately if the first slot has no kernel', async (t) => {
  const damaged = 'if linux $directory/vmlinuz; then boot; fi\n'
  t.same(await bootAndReadLines({ a: damaged, b: 'echo "test: $name"\nreboot\n' }, 1), ['test: b'])
})

t.test(
  'with Secure Boot, a machine boots over the network and starts from its disk when its boot node says so',
  async (t) => {
    const { grub } = readScriptTemplates()
    const paths: string[] = []
    const node = createServer({ ServerResponse: GrubResponse }, ({ url = '' }, response) => {
      paths.push(url)
      const script = createGrubWriter(grub, 1).wait('the profile prefers the disk', 'disk')
      response.writeHead(200, { 'content-length': script.length }).end(script)
    }).listen(0, '127.0.0.1')
    t.teardown(() => node.close())
    await once(node, 'listening')
    const { port } = node.address() as AddressInfo
    const files = {
      ...Object.fromEntries(await readBootLoaders()),
      'grub/grub.cfg': renderGrubConfig(grub, port),
    }
    const slots = { a: 'echo "test: $name $tries"\nreboot\n' }
    t.same(await bootAndReadLines(slots, 1, 'secure-boot', { files, bootFile: 'shimx64.efi' }), [
      'test: a x',
    ])
    t.match(paths, [
      /^\/boot\/script\.grub\?mac=02:77:00:00:01:01&uuid=[0-9a-f-]{36}&serial=rack%207&arch=x86_64$/,
    ])
  },
)

t.test(
  'with UEFI, a machine starts from its disk when its boot node answers DHCP, but not HTTP',
  async (t) => {
    // GRUB waits 16 s for a closed port. To save time, the port is closed only at the last of the three attempts. The
    // first two attempts get a script that neither boots nor loads another script, which counts as a failure too.
    let requestCount = 0
    const node = createServer({ ServerResponse: GrubResponse }, (_request, response) => {
      const script = 'true\n'
      response.writeHead(200, { 'content-length': script.length }).end(script)
      requestCount += 1
      if (requestCount === 2) node.close()
    }).listen(0, '127.0.0.1')
    t.teardown(() => node.close())
    await once(node, 'listening')
    const { port } = node.address() as AddressInfo
    const config = renderGrubConfig(readScriptTemplates().grub, port)
      .replace('sleep 10', 'sleep 1')
      .replace('then reboot; fi', 'then echo "test: the machine restarts"; fi')
    const files = { ...Object.fromEntries(await readBootLoaders()), 'grub/grub.cfg': config }
    const slots = { a: 'echo "test: $name $tries"\nreboot\n' }
    t.same(await bootAndReadLines(slots, 1, 'secure-boot', { files, bootFile: 'shimx64.efi' }), [
      'test: a x',
    ])
    t.equal(requestCount, 2)
  },
)

t.test(
  'a machine starts from its second disk when its boot node is gone and the first disk has no GRUB',
  async (t) => {
    const { name, file } = makeEmptyDisk(t)
    const owner = { clusterId: 'c1'.repeat(16), machineId: 'a1'.repeat(16), preparedMs: 1 }
    await systemBlockDevices({ names: [name] }).prepare(name, owner)
    const bootFile = { name: 'file', sha256: '1'.repeat(64) }
    const script = createIpxeWriter(readScriptTemplates().ipxe, 2).boot({
      mac: assertPresent(parseMac('02:77:00:00:01:01'), 'a valid address'),
      profile: defaultProfile,
      image: {
        id: 'a1'.repeat(16),
        kernel: bootFile,
        initramfs: bootFile,
        root: bootFile,
        binary: bootFile,
        bootArguments: '',
      },
      // Nothing listens on this port.
      server: '10.0.2.2:1',
      otherServers: [],
      otherLinks: [],
      joinAddresses: [],
      caPin: '',
      clusterId: '',
      nonce: '',
      nowSeconds: 0,
    })
    const bootScript = script.replace('sleep 10', 'sleep 1')
    const slots = { a: 'echo "test: $name $tries"\nreboot\n' }
    const surroundings = {
      firstDisk: file,
      files: { 'boot.ipxe': bootScript },
      bootFile: 'tftp://10.0.2.2/boot.ipxe',
    }
    t.same(await bootAndReadLines(slots, 1, 'bios', surroundings), ['test: a x'])
  },
)

t.test(
  'GRUB is copied to a prepared disk only once, and starts with sectors of 4096 bytes',
  async (t) => {
    const sectorBytes = 4096
    const { name, file } = makeEmptyDisk(t, 2 ** 32, sectorBytes)
    const devices = systemBlockDevices({ names: [name] })
    const owner = { clusterId: 'c1'.repeat(16), machineId: 'a1'.repeat(16), preparedMs: 1 }
    await devices.prepare(name, owner)
    await devices.finish(name)
    const mountPoint = path.join(directory, 'mounted')
    await devices.mount(name, mountPoint)
    const settle = (): string =>
      execFileSync('sh', ['systemd/image/settle-boot-disk'], {
        env: { ...process.env, LOADERS: loaders, DISK: mountPoint },
        encoding: 'utf8',
      })
    try {
      writeSlots(mountPoint, { a: 'echo "test: $name $tries"\nreboot\n' })
      t.match(settle(), `copying GRUB to /dev/${name}`)
      t.equal(settle(), '')
    } finally {
      await devices.unmount(mountPoint)
    }
    t.same(await bootDisk({ file, sectorBytes }, 2, 'secure-boot'), ['test: a x', 'test: a xx'])
  },
)
