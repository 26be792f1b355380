import { mkdtemp, readdir, writeFile } from 'node:fs/promises'
import os from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import type { PackOptions } from '../../../src/base/machines/image-manifest.ts'
import { SeededRandom } from '../../support/random.ts'
import { Assets } from '../../../src/node/assets/assets.ts'
import { readTarZstd } from '../../../src/platform/files/archive.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import { openFile, removeTree } from '../../../src/platform/files/file-tree.ts'
import { identifyKernel, packImage } from '../../../src/tools/image/pack.ts'
import { readImageManifest } from '../../../src/tools/image/read-manifest.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'

/** Builds a kernel header with the signature, the offset of the version string, and that string. */
function kernel(version: string): Buffer {
  const bytes = Buffer.alloc(0x400)
  bytes.write('HdrS', 0x202)
  bytes.writeUInt16LE(0x100, 0x20e)
  bytes.write(version + ' (builder@host) #1 SMP\0', 0x300)
  return bytes
}

/** Builds the header of a program for UEFI, for the processor with this number. */
function uefiProgram(machine: number): Buffer {
  const bytes = Buffer.alloc(0x400)
  bytes.write('MZ')
  bytes.writeUInt32LE(0x40, 0x3c)
  bytes.write('PE', 0x40)
  bytes.writeUInt16LE(machine, 0x44)
  return bytes
}

t.test('the architecture and the version of a kernel are in its header', (t) => {
  const version = '6.1.0-59-amd64'
  t.same(identifyKernel(kernel(version)), { architecture: 'amd64', version })
  t.equal(identifyKernel(uefiProgram(0xaa64))?.architecture, 'arm64')
  t.equal(identifyKernel(uefiProgram(0x5064)), undefined, 'RISC-V')
  t.equal(identifyKernel(Buffer.alloc(0x400)), undefined)
  t.equal(identifyKernel(Buffer.from('HdrS')), undefined)
  t.end()
})

async function writeSystem(t: Test): Promise<{ directory: string; options: PackOptions }> {
  const directory = await mkdtemp(path.join(os.tmpdir(), 'jangada-pack-'))
  t.teardown(() => removeTree(directory))
  const file = async (name: string, content: Uint8Array): Promise<string> => {
    await writeFile(path.join(directory, name), content)
    return path.join(directory, name)
  }
  const options: PackOptions = {
    name: 'rescue',
    kernel: await file('bzImage', kernel('6.1.0')),
    initramfs: await file('initrd.gz', Buffer.from('initramfs')),
    files: [await file('filesystem.squashfs', Buffer.from('root'))],
    kernelArguments: 'boot=live fetch={{filesystem.squashfs}}',
    output: path.join(directory, 'rescue.tar.zst'),
  }
  return { directory, options }
}

t.test('the files of another system become an image that a node imports', async (t) => {
  const { options } = await writeSystem(t)
  const { sha256 } = await packImage(options)
  const disk = new SimulatedDisk(new SeededRandom(1)).mount()
  const assets = await Assets.open({ disk, newSha256, unpack: readTarZstd, wallMs: () => 0 })
  const { chunks } = await openFile(options.output)
  const { manifest } = await assets.importImage(chunks, sha256, { name: 'rescue-2' })
  t.match(manifest, {
    name: 'rescue-2',
    kernel: '6.1.0',
    joins: false,
    bootArguments: options.kernelArguments,
    files: [{ name: 'vmlinuz' }, { name: 'initrd.img' }, { name: 'filesystem.squashfs' }],
  })
  t.match(await assets.image('rescue-2'), { manifest }, 'the stored manifest is the same')
  t.same(await readImageManifest(options.output), { ...manifest, name: 'rescue' })
  t.equal(await readImageManifest(options.kernel), undefined, 'a kernel has no manifest')

  for (const [change, message] of [
    [{ kernelArguments: 'fetch={{root}}' }, /has no file root/],
    [{ kernelArguments: 'a=${net0/mac}' }, /has the kernel argument a=/],
    [{ kernelArguments: 'jangada.join=1' }, /has the kernel argument jangada/],
    [{ name: 'none' }, /its name is "none"/],
    [{ kernel: options.initramfs }, /is not a Linux kernel/],
  ] as const) {
    const packing = packImage({ ...options, ...change })
    await t.rejects(packing, { code: 'JGD_IMAGE_FORMAT', message }, String(message))
  }
})

t.test('files that cannot be read or written are usage errors', async (t) => {
  const { directory, options } = await writeSystem(t)
  const before = await readdir(directory)
  for (const [change, message] of [
    [{ initramfs: 'missing' }, /cannot read missing/],
    [{ initramfs: directory }, /cannot read .*EISDIR/],
    [{ output: options.initramfs }, /would replace its own input/],
    [{ output: path.join(directory, 'missing/image') }, /cannot write/],
    [{ output: directory }, /cannot write/],
  ] as const) {
    const packing = packImage({ ...options, ...change })
    await t.rejects(packing, { code: 'JGD_USAGE', message }, String(message))
  }
  t.same(await readdir(directory), before, 'a failure leaves no file')
})
