/**
 * All three voters are netbooted. An image whose kernel panics reaches only one of them, and is rolled back. Then all
 * get a working image, one after the other, and no acknowledged write is lost. This takes seven complete boots.
 *
 *     npm run test:long -- upgrade-voters [SLOWDOWN]      (as root)
 *
 * The clocks of the rack run SLOWDOWN times slower than real time (default: 5). See `rack/slow-clock.ts`.
 */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { imageIdOf, type ImageManifest } from '../../../src/base/machines/image-manifest.ts'
import { machines as machineRecords } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { UpgradeResponse } from '../../../src/node/api/operation-response-schemas.ts'
import { readImageManifest } from '../../../src/tools/image/read-manifest.ts'
import { serialLog } from '../../../rack/blank.ts'
import { bringUpCluster, jangadaPath } from '../../../rack/cluster.ts'
import { importImage } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { orUndefined, rackError, until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import {
  deriveBootFiles,
  deriveBrokenImage,
  secondInitramfsLine,
} from '../machines/derived-image.ts'

t.setTimeout(7_200_000)
const timeoutMs = 1_800_000

const image = path.join(import.meta.dirname, '../../../dist/jangada-image.tar.zst')
await runScript('build-image.mjs')
const first = assertPresent(await readImageManifest(image), 'the manifest of the image')

const hardware = { diskBytes: 8 * 2 ** 30, memoryMb: 2048, cpus: 1 }
const slowdown = Number(process.argv[2] ?? 5)
const rack = await startRack(t, { hosts: 1, slowdown, blanks: [hardware, hardware, hardware] })
const { blanks, stateDir } = rack.spec
const ids = blanks.map(({ uuid }) => uuid.replaceAll('-', ''))
await bringUpCluster(rack, { bootLink: 'eth0', admission: 'sticky', kernelArguments })
await importImage(rack, 'n1')
const brokenImage = path.join(stateDir, 'broken.tar.zst')
await deriveBrokenImage(image, brokenImage)
const secondImage = path.join(stateDir, 'second.tar.zst')
const second = await deriveBootFiles(image, secondImage)

const startedMs = rack.clock.monotonicMs()
function say(what: string): void {
  process.stderr.write(`${((rack.clock.monotonicMs() - startedMs) / 1000).toFixed(0)} s: ${what}\n`)
}

async function waitUntil(what: string, isTrue: () => Promise<boolean>): Promise<void> {
  await until(
    rack.clock,
    { what, timeoutMs, pollMs: 5000 },
    async () => (await isTrue()) || undefined,
  )
  say(what)
}

/** Emulated voters may need minutes for an election. */
const retry = (...words: string[]): Promise<string> =>
  until(rack.clock, { what: words.join(' '), timeoutMs: 300_000, pollMs: 5000 }, () =>
    jangada(rack, 'n1', ...words),
  )

const upgrade = (...words: string[]): Promise<string> =>
  rack.sh('n1', [jangadaPath, 'cluster', 'upgrade', ...words, '--no-block'], { timeoutMs })

let lastReason = ''
/** Prints why the upgrade waits, and ends the caller's wait if it has failed. */
async function readUpgrade(): Promise<UpgradeResponse> {
  const { stdout } = await rack.exec('n1', [jangadaPath, 'cluster', 'upgrade', 'status', '--json'])
  const response = JSON.parse(stdout) as UpgradeResponse
  const { state, reason = '' } = response.upgrade ?? {}
  if (state === 'failed') throw rackError(`the upgrade has failed: ${reason}`)
  if (reason !== lastReason && reason !== '') say(reason)
  lastReason = reason
  return response
}

const isComplete = (response: UpgradeResponse, manifest: ImageManifest): boolean =>
  response.upgrade?.state === 'done' && response.upgrade.to.imageId === imageIdOf(manifest)

const readMachines = (): Promise<MachineRecord[]> =>
  Promise.all(
    ids.map(
      async (id) => JSON.parse(await retry('kv', 'get', machineRecords.key(id))) as MachineRecord,
    ),
  )

async function countConsolesWith(text: string): Promise<number> {
  const consoles = await Promise.all(
    blanks.map(({ name }) => readFile(serialLog(rack.spec, name), 'utf8')),
  )
  return consoles.filter((each) => each.includes(text)).length
}

/** The member ids of the voters. Undefined unless exactly the three netbooted machines vote. */
async function readVoters(): Promise<Set<number> | undefined> {
  const status = await orUndefined(statusOf(rack, 'n1'))
  const voters = status?.members.filter(({ role }) => role === 'voter') ?? []
  const areNetbooted =
    voters.length === 3 && voters.every(({ machineId }) => ids.includes(machineId))
  return areNetbooted ? new Set(voters.map(({ id }) => id)) : undefined
}

const untilVoters = (): Promise<Set<number>> =>
  until(rack.clock, { what: 'the three machines vote', timeoutMs, pollMs: 5000 }, readVoters)

for (const { name } of blanks) await rack.powerOnBlank(name)
await waitUntil('three machines ask to join', async () => {
  const pending = await jangada(rack, 'n1', 'machines', '--pending', '--json')
  return ids.every((id) => pending.includes(id))
})
for (const id of ids) await retry('machine', 'admit', id, '--disk')
await waitUntil(
  'all can start from their disks',
  async () => (await countConsolesWith('this machine can start from its disk')) === 3,
)
await waitUntil('the host no longer votes', async () => {
  if ((await readVoters()) !== undefined) return true
  await jangada(rack, 'n1', 'cluster', 'member', 'demote', 'n1')
  return false
})
const memberIds = await untilVoters()

await t.test('an image that does not boot costs one voter, until it is rolled back', async (t) => {
  const before = new Set((await readMachines()).map(({ bootId }) => bootId))
  await upgrade(brokenImage, '--yes', '--interval', '0s')
  await waitUntil('a kernel has panicked', async () => {
    await readUpgrade()
    return (await countConsolesWith('Kernel panic')) > 0
  })
  // This write needs both other voters.
  await upgrade('back')
  await waitUntil('the rollback is complete', async () => isComplete(await readUpgrade(), first))
  t.equal(await countConsolesWith('Kernel panic'), 1, 'no other machine got the image')
  const after = await readMachines()
  t.equal(after.filter(({ bootId }) => !before.has(bootId)).length, 1, 'or has rebooted')
  for (const { imageId, drain } of after) t.same([imageId, drain], [imageIdOf(first), undefined])
  t.same(await untilVoters(), memberIds, 'each voter has kept its log')
})

await t.test('all voters get a new image, one after the other', async (t) => {
  await upgrade(secondImage, '--yes', '--interval', '0s')
  const keys: string[] = []
  for (let count = 1; count <= 3; count += 1) {
    await waitUntil(`voter ${count} boots the new image`, async () => {
      const booted = await countConsolesWith(secondInitramfsLine)
      const upgraded = (await readUpgrade()).machines.filter(({ isUpgraded }) => isUpgraded)
      if (booted > upgraded.length + 1) throw rackError('two voters reboot at the same time')
      return booted >= count
    })
    keys.push(`/during-reboot/${count}`)
    await retry('kv', 'set', `/during-reboot/${count}`, 'written')
  }
  await waitUntil('the upgrade is complete', async () => isComplete(await readUpgrade(), second))
  for (const { imageId, drain } of await readMachines())
    t.same([imageId, drain], [imageIdOf(second), undefined])
  t.same(await untilVoters(), memberIds, 'each voter has kept its log')
  for (const key of keys) t.match(await retry('kv', 'get', key), 'written')
})
