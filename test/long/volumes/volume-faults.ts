/**
 * A cut stream, a missing program and a full pool, on a rack. Each gets a coded error, and loses nothing.
 *
 *     npm run test:long -- volume-faults     (as root)
 */
import t, { type Test } from 'tap'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { storeDirectoryName } from '../../../src/platform/docker/volumes.ts'
import { projectOn, serviceDefaults } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import {
  checksumsIn,
  dataHosts,
  directoryOf,
  onDataHosts,
  ownerOf,
  runOn,
  waitForCopy,
  waitForUser,
  waitForVolume,
} from '../../scenarios/volume-fixture.ts'

t.setTimeout(1_200_000)
const long = { timeout: 600_000 }

const rack = await startRack(t, { hosts: 3, cluster: { workers: dataHosts } })
const project = projectOn(rack, 'shop')
const volume = 'shop_data'

async function deploy(policy: string): Promise<void> {
  const app = `{${serviceDefaults}, ${onDataHosts}, volumes: [data:/data], command: [sleep, 1d]}`
  await project.write('compose.yaml', `services: {app: ${app}}\nvolumes: {data: {${policy}}}`)
  await project.run('jangada compose up')
}

const inVolume = async (host: string, script: string): Promise<string> =>
  runOn(rack, host, `cd "$1"; ${script}`, await directoryOf(rack, host, volume))
const checksumsOn = async (host: string): Promise<string> =>
  checksumsIn(rack, host, `${await directoryOf(rack, host, volume)}/kept`)

await deploy('')
if ((await ownerOf(rack, volume)) !== 'n2')
  await jangada(rack, 'n1', 'volume', 'move', volume, 'n2')
await inVolume('n2', 'mkdir kept; head -c 40M /dev/urandom | split -b 1M - kept/')
const checksums = await checksumsOn('n2')

async function checkWhole(t: Test, host: string): Promise<void> {
  await waitForUser(rack, host, volume)
  t.equal(await ownerOf(rack, volume), host)
  t.equal(await checksumsOn(host), checksums, `the service runs with its data on ${host}`)
}

async function checkMoveFails(t: Test, error: RegExp): Promise<void> {
  const { code, stderr } = await project.shell(`jangada volume move ${volume} n3`)
  t.comment(stderr)
  t.match({ code, stderr }, { code: 1, stderr: error })
  await checkWhole(t, 'n2')
  t.notMatch(await rack.sh('n3', ['docker', 'volume', 'ls']), volume, 'no part has arrived')
}

const waitForFailedRound = () =>
  waitForVolume(rack, volume, 'has a failed round', ({ copies }) =>
    copies?.standbys.find(({ error }) => error !== undefined),
  )

/** n3 resets each connection with n2 after this many bytes. */
const cutStreamsAfter = (bytes: number) =>
  runOn(
    rack,
    'n3',
    `nft 'table ip cut { chain input { type filter hook input priority -10; ip saddr ${rack.host('n2').address} meta l4proto tcp ct bytes > ${bytes} reject with tcp reset; }; }'`,
  )
const mendStreams = () => runOn(rack, 'n3', 'nft delete table ip cut')

/** Each host has its own changes to the computer's files. */
const hideBtrfs = (host: string) => runOn(rack, host, 'mv /usr/bin/btrfs /usr/bin/btrfs.hidden')
const restoreBtrfs = (host: string) => runOn(rack, host, 'mv /usr/bin/btrfs.hidden /usr/bin/btrfs')

await t.test('the stream of a move is cut', long, async (t) => {
  await cutStreamsAfter(20e6)
  await checkMoveFails(t, /JGD_VOLUME_INTERRUPTED/)
  await mendStreams()
})

await t.test('btrfs is missing on the owner, and then on the standby', long, async (t) => {
  await Promise.all(dataHosts.map(hideBtrfs))
  await t.rejects(deploy('x-copies: 2, x-copy-interval: 1s'), /JGD_TOOL_MISSING.* btrfs-progs/)
  await checkWhole(t, 'n2')
  await restoreBtrfs('n2')
  t.match((await waitForFailedRound()).error, /install the package btrfs-progs/)
  await checkMoveFails(t, /JGD_TOOL_MISSING[^]*apt-get install btrfs-progs/)
})

await t.test('the stream of the first copy is cut', long, async (t) => {
  // The pool of n3 will be on a disk of 500 MB.
  const smallDisk = `cd /var/lib/docker; truncate -s 500M small.img; mkfs.ext4 -q small.img
    mkdir -p ${storeDirectoryName}; mount -o loop small.img ${storeDirectoryName}`
  await runOn(rack, 'n3', smallDisk)
  await cutStreamsAfter(20e6)
  await restoreBtrfs('n3')
  const standby = await waitForVolume(rack, volume, 'has a cut round', ({ copies }) =>
    copies?.standbys.find(({ error }) => error !== undefined && !error.includes('btrfs-progs')),
  )
  t.comment(standby.error)
  t.equal(standby.takenMs, undefined, 'a part does not count as a copy')
  await checkMoveFails(t, /JGD_VOLUME_INTERRUPTED/)
  await mendStreams()
  t.equal(await waitForCopy(rack, volume), 'n3')
})

await t.test("the standby's pool is full, and keeps its last copy", long, async (t) => {
  await inVolume('n2', 'head -c 500M /dev/urandom >../large; mv ../large .')
  const standby = await waitForFailedRound()
  t.match(standby, { error: /keeps the rest for the volumes in use/, takenMs: Number })
  await checkMoveFails(t, /JGD_VOLUME_NO_SPACE/)
  await inVolume('n2', 'rm large')
  t.equal(await waitForCopy(rack, volume), 'n3')
})

await t.test("the owner's pool is full, and the volume can still leave", long, async (t) => {
  await jangada(rack, 'n1', 'volume', 'move', volume, 'n3')
  await checkWhole(t, 'n3')
  t.match(await inVolume('n3', '! cat /dev/urandom 2>&1 >large'), /No space left/)
  const large = await inVolume('n3', 'sha256sum large')
  await jangada(rack, 'n1', 'volume', 'move', volume, 'n2')
  await checkWhole(t, 'n2')
  t.equal(await inVolume('n2', 'sha256sum large'), large)
})
