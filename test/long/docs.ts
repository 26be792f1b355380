/**
 * Runs the commands of the documentation that need a virtual machine, change the installation or take long.
 * `test/docs/real-commands.test.ts` runs the others.
 *
 *     npm run test:long -- docs [PART…]     (as root; the results are in docs/bench/docs.md)
 */
import { existsSync, mkdirSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { emulationArguments } from '../../src/tools/rack/blank.ts'
import { jangadaPath } from '../../src/tools/rack/cluster.ts'
import { runScript } from '../../src/tools/rack/demo/scripts.ts'
import { openRack, rackDown } from '../../src/tools/rack/lifecycle.ts'
import { defaultRackName, defaultStateDir } from '../../src/tools/rack/names.ts'
import type { Rack } from '../../src/tools/rack/rack.ts'
import { debianPrograms } from '../bench/debian-programs.ts'
import { buildFleetctl } from '../docs/fleetctl.ts'
import { completeInlineCommands, inlineStory } from '../docs/inline-story.ts'
import { blank, longStories } from '../docs/long-stories.ts'
import { repository } from '../docs/pages.ts'
import { prepareDirectory, removeDirectories, type Story, tell } from '../docs/story.ts'
import { deps, startRack } from '../scenarios/rack-fixture.ts'
import { deriveImage } from './machines/derived-image.ts'
import { debianWithPackages } from './machines/base-images.ts'
import { buildLoadTestImage, loadTestBase } from './machines/load-test-image.ts'

const commandMsMax = 900_000
const partMsMax = 3_600_000

async function tellAll(t: Test, stories: readonly Story[], rack?: Rack): Promise<void> {
  const stage = { rack: async () => rack ?? openRack(deps), timeoutMs: commandMsMax }
  for (const story of stories) await tell(t, stage, story)
}

/** The pages use the rack with the default name, which may be the user's own. */
async function onDefaultRack(t: Test, stories: readonly Story[]): Promise<void> {
  if (existsSync(defaultStateDir(defaultRackName))) {
    throw new Error('this computer has a rack. Remove it first: dist/jangada rack down')
  }
  t.teardown(async () => void (await rackDown(deps, {})))
  await tellAll(t, stories)
}

/** Removes Jangada from all hosts. */
async function uninstall(rack: Rack): Promise<void> {
  const asNew = `umount ${jangadaPath}; rm ${jangadaPath}; rm /lib/systemd/system/jangada.service
    mkdir /etc/systemd/system; systemctl daemon-reload`
  for (const { name } of rack.spec.hosts) await rack.sh(name, ['sh', '-ec', asNew])
}

async function lifecycle(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 3 })
  await uninstall(rack)
  const stage = { rack: async () => rack, timeoutMs: 180_000 }
  for (const story of longStories.lifecycle) await tell(t, stage, story)
}

async function fleet(t: Test): Promise<void> {
  const fleetctl = await buildFleetctl()
  const openssh = await debianPrograms(['openssh-server', 'libwrap0'])
  symlinkSync(openssh, path.join(prepareDirectory('docs/fleet.md'), 'openssh'))
  const rack = await startRack(t, { hosts: 2, cluster: {} })
  for (const { name } of rack.spec.hosts) await rack.sh(name, ['cp', fleetctl, '/usr/local/bin'])
  await tellAll(t, longStories.fleet, rack)
}

async function machines(t: Test): Promise<void> {
  const blanks = [{ ...blank, memoryMb: 2048, diskBytes: 8 * 2 ** 30 }]
  const rack = await startRack(t, { hosts: 3, blanks })
  await uninstall(rack)
  await tellAll(t, longStories.installation, rack)

  const kernelArguments = `kernel-arguments=${emulationArguments.join(' ')}`
  await rack.sh('n1', ['jangada', 'profiles', 'set', 'default', kernelArguments])
  await rack.blankUp('b1')
  const release = path.join(prepareDirectory('docs/operations.md'), 'release')
  mkdirSync(release, { recursive: true })
  const name = 'jangada-image.tar.zst'
  await deriveImage(path.join(repository, 'dist', name), path.join(release, name))
  await tellAll(t, longStories.blankMachine, rack)
}

async function postgresql(t: Test): Promise<void> {
  const debian = await debianWithPackages('postgresql', (what) => t.comment(what))
  const rack = await startRack(t, { hosts: 3, cluster: {} })
  const importDebian = `tar -c -C ${debian} . | docker import - debian:12`
  // The page says to build the image on both hosts, and its story runs on n1.
  const build = `docker build -t patroni:15 ${repository}/examples/postgresql`
  const options = { timeoutMs: commandMsMax }
  await rack.sh('n1', ['sh', '-ec', importDebian], options)
  await rack.sh('n2', ['sh', '-ec', `${importDebian}; ${build}`], options)
  await tellAll(t, longStories.postgresql, rack)
}

async function jobs(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 2, cluster: {} })
  const tag = ['docker', 'tag', 'busybox:jangada', 'busybox']
  for (const { name } of rack.spec.hosts) await rack.sh(name, tag)
  await tellAll(t, longStories.jobs, rack)
}

async function loadTest(t: Test): Promise<void> {
  const base = await loadTestBase((what) => t.comment(what))
  const rack = await startRack(t, { hosts: 1, cluster: {} })
  await buildLoadTestImage(rack, base)
  await tellAll(t, longStories.loadTest, rack)
}

async function inline(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 4, cluster: {} })
  const story = inlineStory(await completeInlineCommands())
  await tell(t, { rack: async () => rack, timeoutMs: 60_000 }, story)
}

const parts: Readonly<Record<string, (t: Test) => Promise<void>>> = {
  demo: (t) => onDefaultRack(t, longStories.demo),
  start: (t) => onDefaultRack(t, longStories.start),
  release: (t) => tellAll(t, longStories.release),
  machines,
  images: async (t) =>
    tellAll(t, longStories.images, await startRack(t, { hosts: 1, cluster: {} })),
  postgresql,
  fleet,
  jobs,
  'load-test': loadTest,
  inline,
  lifecycle,
  rack: (t) => onDefaultRack(t, longStories.ownRack),
}

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(parts)
t.setTimeout(partMsMax * names.length)
await runScript('build.mjs')
for (const name of names) {
  const part = parts[name]
  if (part === undefined) throw new Error(`the parts are ${Object.keys(parts).join(', ')}`)
  void t.test(name, { timeout: partMsMax }, (t) => {
    t.teardown(removeDirectories)
    return part(t)
  })
}
