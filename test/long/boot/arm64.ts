/**
 * Blank arm64 machines boot from an x86 node, with each kind of firmware. One joins the cluster, runs the container that
 * fits it, boots a blank x86 machine, and starts from its disk.
 *
 *     npm run test:long -- arm64 [SLOWDOWN]      (as root)
 *
 * The clocks run SLOWDOWN times slower than real time (default: 3): see `rack/slow-clock.ts`.
 */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import type { MachinesResponse } from '../../../src/node/api/response-schemas.ts'
import { openApt } from '../../../src/tools/image/apt-download.ts'
import { machineSources, sourceLines } from '../../../src/tools/image/apt-sources.ts'
import { unpack } from '../../../src/tools/image/packages.ts'
import { serialLog } from '../../../rack/blank.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage, serveRegistry } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { ovmfDirectory, uBootFile } from '../../../rack/firmware.ts'
import { buildBusyboxImage } from '../../../rack/lifecycle/images.ts'
import { until } from '../../../rack/until.ts'
import { longStories } from '../../docs/long-stories.ts'
import { removeDirectories, runStory } from '../../docs/story.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(0)
const options = { timeout: 3_600_000 }
const wait = { timeoutMs: 1_200_000, pollMs: 1000 }

if (![uBootFile, `${ovmfDirectory}/../AAVMF`, '/usr/bin/qemu-system-aarch64'].every(existsSync)) {
  const packages = ['qemu-system-arm', 'qemu-efi-aarch64', 'u-boot-qemu']
  execFileSync('apt-get', ['install', '--yes', '--no-install-recommends', ...packages])
}
await runScript('build.mjs', ['--arch', 'arm64'])
await runScript('build-image.mjs', ['--quick', '--arch', 'arm64'])
await runScript('build-image.mjs', ['--quick'])

const rack = await startRack(t, {
  hosts: 1,
  slowdown: Number(process.argv[2] ?? 3),
  blanks: [
    { name: 'pxe', firmware: 'arm64-pxe', memoryMb: 2048, cpus: 1, diskBytes: 8 * 2 ** 30 },
    { name: 'http', firmware: 'arm64-http', memoryMb: 2048, cpus: 1 },
    { name: 'uboot', firmware: 'arm64-u-boot', memoryMb: 2048, cpus: 1 },
    { name: 'x86', cpus: 1 },
  ],
})
const id = rack.spec.blanks[0]!.uuid.replaceAll('-', '')
await rack.setEngineSettings('n1', { 'insecure-registries': [`${rack.host('n1').address}:5000`] })
await rack.powerOff('n1')
await rack.powerOn('n1')
await bringUpCluster(rack, {
  bootLink: 'eth0',
  admission: 'sticky',
  // With `efi=debug`, the kernel says whether Secure Boot is on.
  kernelArguments: [...kernelArguments, 'efi=debug'],
})
await importImage(rack, 'n1')

const jangada = (...words: string[]): Promise<string> => retryJangada(rack, 'n1', ...words)
const consoleOf = (name: string): Promise<string> => readFile(serialLog(rack.spec, name), 'latin1')

/** Waits until `read` returns a text that matches, and resolves with that text. */
const untilMatch = (read: () => Promise<string>, pattern: RegExp): Promise<string> =>
  until(rack.clock, { what: `the output has ${pattern}`, ...wait }, async () => {
    const text = await read()
    return pattern.test(text) ? text : undefined
  })

const untilMachineIs = (status: string) =>
  until(rack.clock, { what: `the arm64 machine is ${status}`, ...wait }, async () => {
    const { machines } = JSON.parse(await jangada('machines', '--json')) as MachinesResponse
    return machines.find((each) => each.id === id && each.status === status)
  })

/** Pushes an image with Debian's busybox for arm64 as `name`. */
async function pushArm64Image(name: string): Promise<void> {
  const directory = path.join(rack.spec.stateDir, 'busybox-arm64')
  const apt = await openApt(directory, sourceLines((await machineSources()).sources), 'arm64')
  for (const deb of await apt.download(['busybox-static'])) await unpack(deb, `${directory}/root`)
  const local = name.replace(/^[^:]+/, '127.0.0.1')
  const other = {
    architecture: 'arm64',
    program: `${directory}/root/bin/busybox`,
    name: local,
  } as const
  await rack.sh('n1', ['docker', 'load', '--input', await buildBusyboxImage(directory, other)])
  await rack.sh('n1', ['docker', 'push', local])
}

await t.test('a machine waits until the cluster has files for it', options, async (t) => {
  await rack.powerOnBlank('pxe')
  await untilMatch(() => consoleOf('pxe'), /Jangada: .*image.*arm64/)
  t.match(await jangada('boots'), /no system image for its architecture/)
  const stage = { rack: async () => rack, timeoutMs: wait.timeoutMs }
  for (const story of longStories.arm64) await runStory(t, stage, story)
  t.teardown(removeDirectories)
})

await t.test('it boots by PXE with Secure Boot, and joins', options, async (t) => {
  await untilMatch(() => jangada('machines', '--pending', '--json'), new RegExp(id))
  await jangada('machine', 'admit', id, '--disk')
  t.match(await untilMachineIs('ready'), { architecture: 'arm64', durable: true })
  t.match(await consoleOf('pxe'), 'UEFI Secure Boot is enabled')
})

await t.test('each image runs where it can', options, async (t) => {
  const x86 = await serveRegistry(rack, 'n1')
  const images = { x86, arm: x86.replace(/\w+$/, 'arm64') }
  await pushArm64Image(images.arm)
  for (const [name, image] of Object.entries(images)) {
    const file = path.join(rack.spec.stateDir, `${name}.service`)
    const run = `docker run --init ${image} sh -c 'uname -m; sleep 9999'`
    await writeFile(file, `[Service]\nExecStart=/usr/bin/${run}\n[X-Fleet]\nGlobal=true\n`)
    await jangada('start', '--no-block', file)
  }
  for (const [name, machine] of [
    ['arm', /aarch64/],
    ['x86', /x86_64/],
  ] as const)
    await untilMatch(() => jangada('logs', `${name}.service`), machine)
  // The output is no proof: the kernel of the hosts runs arm64 programs in an emulator.
  const { units } = await statusOf(rack, 'n1')
  const places = units.map(({ name, machine }) => `${name} ${machine === id ? 'arm64' : 'x86'}`)
  t.same(places.toSorted(), ['arm.service arm64', 'x86.service x86'])
  t.match(await jangada('why', 'x86.service'), /arm64/)
})

/** The initramfs has checked both digests by then, and has run programs of the root image. */
const untilSystemStarts = (name: string): Promise<string> =>
  untilMatch(() => consoleOf(name), /jangada-boot: .* starting systemd/)

await t.test('a machine boots by HTTP with Secure Boot', options, async (t) => {
  await rack.powerOnBlank('http')
  t.match(await untilSystemStarts('http'), /HTTP Boot[^]*UEFI Secure Boot is enabled/)
  await rack.powerOff('http')
})

await t.test('a machine boots by U-Boot, and asks to join', options, async (t) => {
  await rack.powerOnBlank('uboot')
  t.match(await untilSystemStarts('uboot'), /U-Boot/)
  const { mac } = rack.spec.blanks[2]!
  await untilMatch(() => jangada('machines', '--pending', '--json'), new RegExp(mac))
  await rack.powerOff('uboot')
})

await t.test('the arm64 machine boots an x86 machine', options, async (t) => {
  const rules =
    'table ip silent { chain in { type filter hook input priority 0; udp dport 67 drop; }; }'
  await rack.sh('n1', ['nft', rules])
  await rack.powerOnBlank('x86')
  const { address } = await untilMachineIs('ready')
  t.match(await untilSystemStarts('x86'), `from ${address}:`)
  const { mac } = rack.spec.blanks[3]!
  await untilMatch(() => jangada('machines', '--pending', '--json'), new RegExp(mac))
  await rack.powerOff('x86')
})

await t.test('the arm64 machine starts from its disk', options, async (t) => {
  await untilMatch(() => consoleOf('pxe'), /this machine can start from its disk/)
  await rack.sh('n1', ['nft', 'delete table ip silent'])
  await jangada('boot', 'profile', 'set', 'default', 'boot-from=disk')
  await rack.powerOff('pxe')
  await untilMachineIs('lost')
  await rack.powerOnBlank('pxe')
  await untilMachineIs('ready')
  t.match(await consoleOf('pxe'), /starting slot . of this machine's disk/)
})
