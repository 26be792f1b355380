import { readFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { rackDown, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import { rackDependencies } from '../rack/dependencies.ts'
import { SeededRandom } from '../support/random.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'
import { SimulatedEngine } from '../sim/ports/engine/engine.ts'
import { archiveOf, linesOf, SimulatedVolumeStore } from '../sim/ports/engine/volume-store.ts'
import { volumeStoreContract } from './volume-store.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'

t.setTimeout(300_000)

/** The settings with which systemd confines the node. */
async function hardening(): Promise<string[]> {
  const unit = await readFile(new URL('../../systemd/jangada.service', import.meta.url), 'utf8')
  const lines = unit.slice(unit.indexOf('# Hardening'), unit.indexOf('[Install]')).split('\n')
  const settings = lines.filter((line) => /^\w+=/.test(line))
  // On a command line, a second set of capabilities would replace the first.
  const merged = settings.join('\n').replace(/(BoundingSet=.*)\nCapabilityBoundingSet=/, '$1 ')
  return merged.split('\n').map((line) => `--property=${line}`)
}

await t.test('the simulated store', async (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const storeOf = (engine = new SimulatedEngine({ time, random })) =>
    new SimulatedVolumeStore(engine, new SimulatedClock(time, random.fork()), random.fork())
  const engine = new SimulatedEngine({ time, random })
  engine.imageStore.add('busybox')
  await volumeStoreContract(t, {
    stores: [storeOf(engine), storeOf(), storeOf()],
    run: (promise) => time.runUntilSettled(promise, 3_600_000),
    pack: async (lines) => archiveOf(lines),
    unpack: async (archive) => linesOf(archive),
    use: async (volume) => {
      const HostConfig = { Binds: [`${volume}:/data`] }
      const id = await engine.create('user', { Image: 'busybox', HostConfig })
      return () => engine.remove(id)
    },
  })
})

await t.test('btrfs, tar and Docker, with the rights of the node', async (t) => {
  const deps = rackDependencies()
  const name = `v${process.pid}`
  t.teardown(() => rackDown(deps, { name }))
  const rack = await rackUp(deps, { name, hosts: 1 })
  const { code, stdout, stderr } = await rack.exec(
    'n1',
    [
      'systemd-run',
      '--quiet',
      '--pipe',
      '--same-dir',
      ...(await hardening()),
      process.execPath,
      path.join(import.meta.dirname, 'real-volume-store.ts'),
    ],
    { timeoutMs: 280_000 },
  )
  t.equal(code, 0, 'fulfils the contract', { stdout, stderr })
  const journal = await rack.sh('n1', [
    'journalctl',
    '--priority=warning',
    '--output=cat',
    '_PID=1',
  ])
  t.notMatch(
    journal,
    /jangada-volume-\S+\.service:\d+:/,
    'systemd can read the units of the scripts',
  )

  await t.test('a power cut frees the loop devices, and keeps what was flushed', async (t) => {
    const sh = (script: string) =>
      rack.sh('n1', ['sh', '-ec', `cd /var/lib/docker/jangada; ${script}`])
    const loopFiles = () => runOrThrow(['losetup', '--noheadings', '--raw', '--output=BACK-INO'])
    const file = new RegExp(`^${(await sh('stat -c %i pool.img')).trim()}$`, 'm')
    t.match(await loopFiles(), file)
    await sh('echo kept >pool/flushed; sync pool/flushed')
    await rack.powerOff('n1')
    t.notMatch(await loopFiles(), file)
    await rack.hostUp('n1')
    t.equal((await sh('mount -o loop pool.img pool; cat pool/flushed')).trim(), 'kept')
  })
})
