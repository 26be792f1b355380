/**
 * Runs those documented commands that need a virtual machine, change the installation, or take a long time.
 * `test/docs/real-commands.rack.test.ts` runs the others.
 *
 *     npm run test:long -- docs [PART…]     (as root)
 *
 * The part `fleet` needs a statically linked fleetctl on the PATH.
 */
import { cpSync, existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { systemBlockDevices } from '../../src/platform/host/block-devices.ts'
import { diskFile, emulationArguments, serialLog } from '../../rack/blank.ts'
import { bringUpCluster } from '../../rack/cluster.ts'
import { runScript } from '../../rack/demo/scripts.ts'
import { openRack, rackDown, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import { defaultRackName, defaultStateDir } from '../../rack/names.ts'
import type { Rack } from '../../rack/rack.ts'
import { debianPrograms } from '../bench/debian-programs.ts'
import { runnableInlineCommands, inlineStory } from '../docs/inline-story.ts'
import { longStories } from '../docs/long-stories.ts'
import { repository } from '../docs/pages.ts'
import { blank, install } from '../docs/situation-stories.ts'
import { prepareDirectory, removeDirectories, type Story, runStory } from '../docs/story.ts'
import { deps, startRack } from '../scenarios/rack-fixture.ts'
import { startRackBmcs } from '../support/bmc/rack-bmcs.ts'
import { makeEmptyDisk, run } from '../support/empty-disk.ts'
import { buildClient, buildDeb, uninstall } from '../support/release-packages.ts'
import { deriveImage } from './machines/derived-image.ts'
import { buildExampleImage, loadStandIns, prepareStandIns } from './stand-ins/table.ts'
import { startShopRack, startSmallShopRack } from './machines/shop-rack.ts'
import { prepareS3, prepareSftp } from '../support/backup-servers.ts'

const commandMsMax = 900_000
const shortCommandMsMax = 60_000
/** A release includes the system image of the other architecture, whose packages are installed under emulation. */
const releaseMsMax = 3_000_000
const partMsMax = 3_600_000

async function runStories(
  t: Test,
  stories: readonly Story[],
  rack?: Rack,
  timeoutMs = commandMsMax,
): Promise<void> {
  const stage = { rack: async () => rack ?? openRack(deps), timeoutMs }
  for (const story of stories) await runStory(t, stage, story)
}

/**
 * Reserves the rack (test cluster) with the default name, which the documentation uses, and removes it after the test.
 * Throws if that rack already exists, because it might be the user's own.
 */
function reserveDefaultRack(t: Test): void {
  if (existsSync(defaultStateDir(defaultRackName))) {
    throw new Error('this computer has a rack. Remove it first: dist/jangada-rack down')
  }
  t.teardown(async () => {
    await rackDown(deps, {})
  })
}

async function onDefaultRack(t: Test, stories: readonly Story[]): Promise<void> {
  reserveDefaultRack(t)
  await runStories(t, stories)
}

async function packages(t: Test): Promise<void> {
  const directory = prepareDirectory('docs/how-to/install.md')
  await Promise.all([buildDeb(directory), buildClient(directory)])
  const rack = await startRack(t, { hosts: 1 })
  await uninstall(rack)
  await runStories(t, longStories.packages, rack, 180_000)
}

async function lifecycle(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 3 })
  await uninstall(rack)
  await runStories(t, longStories.lifecycle, rack, 180_000)
}

/** Neither Debian nor npm has fleetctl. docs/how-to/fleet.md says which builds of it can connect. */
async function fleet(t: Test): Promise<void> {
  const directories = (process.env['PATH'] ?? '').split(path.delimiter)
  const fleetctl = directories
    .map((each) => path.join(each, 'fleetctl'))
    .find((file) => existsSync(file))
  if (fleetctl === undefined) throw new Error('this part needs fleetctl on the PATH')
  const openssh = await debianPrograms(['openssh-server', 'libwrap0'])
  symlinkSync(openssh, path.join(prepareDirectory('docs/how-to/fleet.md'), 'openssh'))
  const rack = await startRack(t, { hosts: 2, cluster: {} })
  for (const { name } of rack.spec.hosts) await rack.sh(name, ['cp', fleetctl, '/usr/local/bin'])
  await runStories(t, longStories.fleet, rack)
}

/** Installs the binary by hand, so that an upgrade can replace it, and forms a cluster. */
async function installByHand(rack: Rack): Promise<void> {
  const sh = (host: string, script: string): Promise<string> =>
    rack.sh(host, ['sh', '-ec', `cd ${repository}; ${script}`], { timeoutMs: commandMsMax })
  const output = await sh('n1', `${install}; jangada init`)
  const joinLine = /echo .* jangada join .*/.exec(output)![0]
  for (const host of ['n2', 'n3']) await sh(host, `${install}; ${joinLine}`)
}

async function machines(t: Test): Promise<void> {
  await runScript('build-image.mjs')
  const blanks = [{ ...blank, memoryMb: 2048, diskBytes: 8 * 2 ** 30 }]
  const rack = await startRack(t, { hosts: 3, blanks })
  await uninstall(rack)
  await installByHand(rack)
  await runStories(t, longStories.installation, rack)

  const kernelArguments = `kernel-arguments=${emulationArguments.join(' ')}`
  await rack.sh('n1', ['jangada', 'boot', 'profile', 'set', 'default', kernelArguments])
  await rack.powerOnBlank('b1')
  const release = path.join(prepareDirectory('docs/how-to/upgrade.md'), 'release')
  mkdirSync(release, { recursive: true })
  const name = 'jangada-image.tar.zst'
  await deriveImage(path.join(repository, 'dist', name), path.join(release, name))
  await runStories(t, longStories.blankMachine, rack)
}

async function postgresql(t: Test): Promise<void> {
  await prepareStandIns(['debian:12'], (what) => t.comment(what))
  const rack = await startRack(t, { hosts: 3, cluster: {} })
  await loadStandIns(rack, ['debian:12'], ['n1'])
  // The page says to build the image on both hosts, but its commands run only on n1. So build it on n2 here.
  await buildExampleImage(rack, 'patroni:15', ['n2'])
  await runStories(t, longStories.postgresql, rack)
}

async function production(t: Test): Promise<void> {
  const rack = await startShopRack(t)
  await runStories(t, longStories.production, rack)
}

async function recipes(t: Test): Promise<void> {
  const directory = prepareDirectory('docs/how-to/github-actions.md')
  symlinkSync(await debianPrograms(['docker-registry']), path.join(directory, 'registry'))
  await buildClient(directory)
  const rack = await startSmallShopRack(t)
  await runStories(t, longStories.staging, rack)
  await runStories(t, longStories.githubActions, rack)
  await runStories(t, longStories.databasePassword, rack)
}

async function volumes(t: Test): Promise<void> {
  await prepareStandIns(['postgres:17'], (what) => t.comment(what))
  const rack = await startRack(t, { hosts: 3, cluster: {} })
  await loadStandIns(rack, ['postgres:17'])
  await runStories(t, longStories.standbyCopies, rack, 180_000)
  await rack.powerOff('n2')
  await runStories(t, longStories.failover, rack, 180_000)
}

async function backup(t: Test): Promise<void> {
  const directory = prepareDirectory('docs/how-to/backup.md')
  for (const name of ['sftp', 's3']) mkdirSync(path.join(directory, name))
  const sftp = await prepareSftp(`${directory}/sftp`, '10.77.0.1', 2222, '/srv/sftp')
  const { command, s3 } = await prepareS3(`${directory}/s3`, '10.77.0.1')
  const variables = `sftp=${sftp.url} keyId=${s3.keyId} secretKey=${s3.secretKey}`
  writeFileSync(path.join(directory, 'servers.sh'), variables)
  const rack = await startRack(t, { hosts: 1, cluster: {} })
  await rack.sh('n1', ['mount', '--mkdir', '--bind', `${directory}/sftp`, '/srv/sftp'])
  for (const server of [sftp.command, command]) await rack.sh('n1', ['systemd-run', ...server])
  await runStories(t, longStories.backup, rack, 180_000)
}

async function jobs(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 2, cluster: {} })
  await runStories(t, longStories.jobs, rack)
}

async function loadTest(t: Test): Promise<void> {
  await prepareStandIns(['node:26-bookworm-slim'], (what) => t.comment(what))
  const rack = await startRack(t, { hosts: 1, cluster: {} })
  await buildExampleImage(rack, 'load-test:1')
  await runStories(t, longStories.loadTest, rack)
}

async function inline(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 4, cluster: {} })
  const story = inlineStory(await runnableInlineCommands())
  await runStories(t, [story], rack, shortCommandMsMax)

  // The hosts lack nftables.service and cannot reach the Debian mirrors, so the test provides that file and the
  // wireguard-tools package.
  const directory = prepareDirectory('docs/how-to/maintenance.md')
  cpSync('/lib/systemd/system/nftables.service', path.join(directory, 'nftables.service'))
  run('sh', '-c', 'cd "$0" && apt-get download wireguard-tools', directory)
  await runStories(t, longStories.onHost, rack, shortCommandMsMax)
}

async function autoscaling(t: Test): Promise<void> {
  const prometheus = await debianPrograms(['prometheus'], 'bookworm')
  symlinkSync(prometheus, path.join(prepareDirectory('docs/how-to/autoscaling.md'), 'prometheus'))
  const rack = await startRack(t, { hosts: 1, cluster: {} })
  await runStories(t, longStories.autoscaling, rack, shortCommandMsMax)
}

async function power(t: Test): Promise<void> {
  reserveDefaultRack(t)
  const rack = await rackUp(deps, { hosts: ['n1', 'n4'], binary: `${repository}/dist/jangada` })
  await bringUpCluster(rack, { workers: ['n4'] })
  await t.test('BMCs', async (t) => {
    const urls = await startRackBmcs(t, rack, ['n4'])
    await rack.sh('n1', ['tee', '/run/bmcs'], { input: urls.join('\n') })
    await runStories(t, longStories.bmc, rack, shortCommandMsMax)
    await rack.sh('n1', ['jangada', 'machine', 'power', 'bmc', 'rm', 'n4'])
  })
  await runStories(t, longStories.power, rack, shortCommandMsMax)
}

async function leave(t: Test): Promise<void> {
  const rack = await startRack(t, { hosts: 4, cluster: {} })
  await runStories(t, longStories.leave, rack, shortCommandMsMax)
}

/** Writes a disk image that looks as if a machine in another cluster had prepared it. */
async function writeForeignDisk(t: Test, file: string): Promise<void> {
  const disk = makeEmptyDisk(t)
  const devices = systemBlockDevices()
  const label = { clusterId: 'c'.repeat(32), machineId: 'd'.repeat(32), preparedMs: 1 }
  await devices.prepare(disk.name, label)
  await devices.finish(disk.name)
  mkdirSync(path.dirname(file), { recursive: true })
  run('cp', '--sparse=always', disk.file, file)
}

async function disks(t: Test): Promise<void> {
  const rack = await startRack(t, {
    hosts: 1,
    blanks: [{ ...blank, memoryMb: 2048, diskBytes: 8 * 2 ** 30 }],
    cluster: { bootLink: 'eth0', admission: 'sticky', kernelArguments: emulationArguments },
  })
  await runStories(t, longStories.systemImage, rack)

  const disk = diskFile(serialLog(rack.spec, 'b1'))
  await writeForeignDisk(t, disk)
  await rack.powerOnBlank('b1')
  await runStories(t, longStories.foreignDisk, rack)

  await rack.powerOff('b1')
  rmSync(disk)
  await rack.powerOnBlank('b1')
  await runStories(t, [...longStories.emptyDisk, ...longStories.kernelLimits], rack)
  await runStories(t, longStories.onBlank, rack, 300_000)
}

const parts: Readonly<Record<string, (t: Test) => Promise<void>>> = {
  demo: (t) => onDefaultRack(t, longStories.demo),
  start: (t) => onDefaultRack(t, longStories.start),
  npm: (t) => onDefaultRack(t, longStories.npmScripts),
  release: (t) => runStories(t, longStories.release, undefined, releaseMsMax),
  packages,
  machines,
  disks,
  images: async (t) =>
    runStories(t, longStories.images, await startRack(t, { hosts: 1, cluster: {} })),
  postgresql,
  production,
  recipes,
  volumes,
  backup,
  fleet,
  jobs,
  'load-test': loadTest,
  autoscaling,
  power,
  inline,
  lifecycle,
  leave,
  rack: (t) => onDefaultRack(t, longStories.ownRack),
}

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(parts)
t.setTimeout(partMsMax * names.length)
for (const name of names) {
  const part = parts[name]
  if (part === undefined) throw new Error(`the parts are ${Object.keys(parts).join(', ')}`)
  void t.test(name, { timeout: partMsMax }, (t) => {
    t.teardown(removeDirectories)
    return part(t)
  })
}
