/**
 * A netbooted machine gets a new system image with `jangada cluster upgrade`, and the earlier one with `jangada cluster upgrade back`.
 * With `--disk`, the machine is a worker that starts the new image from its disk. With `--voter`, it is one of three
 * voters, and keeps its Raft log on its disk. With `--same-root`, the new image has the same root image, and differs in
 * its kernel, its initramfs and its kernel arguments.
 *
 *     npm run test:long -- upgrade-image [--disk | --voter] [--same-root]      (as root)
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { parseArgs } from 'node:util'
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import {
  imageIdentityOf,
  imageIdOf,
  type ImageManifest,
} from '../../../src/base/machines/image-manifest.ts'
import { machines as machineRecords } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { PendingMachine } from '../../../src/node/api/response-schemas.ts'
import type { UpgradeResponse } from '../../../src/node/api/operation-response-schemas.ts'
import { readImageManifest } from '../../../src/tools/image/read-manifest.ts'
import { serialLog } from '../../../rack/blank.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage, serveRegistry } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { jangada, retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { jangadaPath } from '../../../rack/cluster.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import {
  deriveBootFiles,
  deriveImage,
  secondArgument,
  secondInitramfsLine,
} from '../machines/derived-image.ts'

const flag = { type: 'boolean', default: false } as const
const { values: options } = parseArgs({ options: { disk: flag, voter: flag, 'same-root': flag } })
const hasDisk = options.disk || options.voter
t.setTimeout(1_800_000)
const wait = { timeoutMs: 600_000, pollMs: 1000 }

const image = path.join(import.meta.dirname, '../../../dist/jangada-image.tar.zst')
await runScript('build-image.mjs')
const manifest = assertPresent(await readImageManifest(image), 'the manifest of the image')

const blanks = [{ memoryMb: 2048, ...(hasDisk && { diskBytes: 8 * 2 ** 30 }) }]
const rack = await startRack(t, { hosts: options.voter ? 2 : 1, blanks })
const blank = assertPresent(rack.spec.blanks[0], 'the blank machine')
const id = blank.uuid.replaceAll('-', '')
await bringUpCluster(rack, {
  bootLink: 'eth0',
  bootHosts: ['n1'],
  kernelArguments,
  admission: 'sticky',
})
await importImage(rack, 'n1')
if (options.disk)
  await jangada(rack, 'n1', 'boot', 'profile', 'set', 'default', 'disk=yes', 'boot-from=disk')

const startedMs = rack.clock.monotonicMs()
const say = (what: string): void =>
  t.comment(`${((rack.clock.monotonicMs() - startedMs) / 1000).toFixed(0)} s: ${what}`)

const readMachine = async (): Promise<MachineRecord> =>
  JSON.parse(await retryJangada(rack, 'n1', 'kv', 'get', machineRecords.key(id))) as MachineRecord

const readConsole = (): Promise<string> => readFile(serialLog(rack.spec, blank.name), 'utf8')

const isUnitActive = async (): Promise<boolean> =>
  (await statusOf(rack, 'n1')).units.some(
    ({ machine, active }) => machine === id && active === 'active',
  )

/** Resolves with the kernel's command line, once the unit has printed one with the id of this image. */
const untilUnitRunsOn = (expected: ImageManifest): Promise<string> =>
  until(rack.clock, { what: 'the unit runs on the image', ...wait }, async () => {
    const { stdout } = await rack.exec('n1', [jangadaPath, 'logs', '--lines', '1', 'pinned'])
    const hasId = stdout.includes(`jangada.image=${imageIdOf(expected)}`)
    return hasId && (await isUnitActive()) ? stdout : undefined
  })

/** Prints the reason whenever the upgrade waits. Resolves with the final state of the upgrade. */
function followUpgrade(): Promise<string> {
  let lastReason = ''
  return until(rack.clock, { what: 'the upgrade ends', ...wait }, async () => {
    const { stdout } = await rack.exec('n1', [
      jangadaPath,
      'cluster',
      'upgrade',
      'status',
      '--json',
    ])
    const { state = 'running', reason = '' } = (JSON.parse(stdout) as UpgradeResponse).upgrade ?? {}
    if (reason !== lastReason && reason !== '') say(reason)
    lastReason = reason
    return state === 'running' ? undefined : state
  })
}

/** Resolves with the machine's member id once the machine is a voter. Without `--voter`, resolves with undefined. */
async function untilVoting(): Promise<number | undefined> {
  if (!options.voter) return undefined
  return until(rack.clock, { what: 'the machine votes', ...wait }, async () => {
    const { members } = await statusOf(rack, 'n1')
    return members.find(({ machineId, role }) => machineId === id && role === 'voter')?.id
  })
}

await rack.powerOnBlank(blank.name)
const secondImage = path.join(rack.spec.stateDir, 'second.tar.zst')
const second = await (options['same-root'] ? deriveBootFiles : deriveImage)(image, secondImage)

let memberId: number | undefined
await t.test('a blank machine joins, and runs a unit that cannot move', async (t) => {
  const file = path.join(rack.spec.stateDir, 'pinned.service')
  const command = "sh -c 'cat /proc/cmdline; exec sleep 1000000'"
  const run = `/usr/bin/docker run --init ${await serveRegistry(rack, 'n1')} ${command}`
  await writeFile(file, `[Service]\nExecStart=${run}\nRestart=always\n[X-Fleet]\nMachineID=${id}\n`)
  await until(rack.clock, { what: 'the machine asks for admission', ...wait }, async () => {
    const response = await jangada(rack, 'n1', 'machines', '--pending', '--json')
    return (JSON.parse(response) as { machines: readonly PendingMachine[] }).machines[0]
  })
  await jangada(rack, 'n1', 'machine', 'admit', id, ...(options.voter ? ['--disk'] : []))
  await retryJangada(rack, 'n1', 'start', '--no-block', file)
  await until(
    rack.clock,
    { what: 'the unit runs', ...wait },
    async () => (await isUnitActive()) || undefined,
  )
  say('the unit runs')
  memberId = await untilVoting()
  t.match(await readMachine(), {
    ...imageIdentityOf(manifest),
    roleCeiling: options.voter ? 'voter' : 'worker',
    durable: hasDisk,
  })
})

await t.test('the machine is drained, and reboots with the new image', async (t) => {
  const plan = await jangada(rack, 'n1', 'cluster', 'upgrade', secondImage)
  t.match(plan, /drain, reboot; cannot move: pinned\.service\n1 machine would reboot/)
  say('the upgrade begins')
  await jangada(
    rack,
    'n1',
    'cluster',
    'upgrade',
    secondImage,
    '--yes',
    '--no-block',
    '--interval',
    '0s',
  )
  t.equal(await followUpgrade(), 'done')
  say('the upgrade is complete')
  t.match(await readMachine(), { ...imageIdentityOf(second), drain: undefined })
  const commandLine = await untilUnitRunsOn(second)
  if (options['same-root']) {
    t.match(commandLine, secondArgument)
    t.match(await readConsole(), secondInitramfsLine)
  }
  t.match(
    await jangada(rack, 'n1', 'boot', 'image', 'ls'),
    /\njangada +amd64 +second .*\njangada\.previous /,
  )
  if (options.disk) t.match(await readConsole(), /starting slot b of this machine's disk/)
  if (options.voter) t.equal(await untilVoting(), memberId, 'the member id is unchanged')
})

await t.test('the machine goes back to the earlier image', async (t) => {
  await jangada(rack, 'n1', 'cluster', 'upgrade', 'back', '--no-block')
  t.equal(await followUpgrade(), 'done')
  say('the machine runs the earlier image')
  t.match(await readMachine(), { ...imageIdentityOf(manifest), drain: undefined })
  if (options.voter) t.equal(await untilVoting(), memberId, 'the member id is unchanged')
  t.notMatch(await untilUnitRunsOn(manifest), secondArgument)
  const starts = (await readConsole()).split(secondInitramfsLine).length - 1
  t.equal(starts, options['same-root'] ? 1 : 0, 'the earlier initramfs has started')
})
