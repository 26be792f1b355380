import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { type MachineId, machineId } from '../../../src/base/ids.ts'
import { imageIdentityOf } from '../../../src/base/machines/image-manifest.ts'
import { admissions, systemImages, upgrades } from '../../../src/core/records/keyspace.ts'
import { noQuorumError } from '../../../src/node/replica/errors.ts'
import type { ProgramManager } from '../../../src/ports/host/program.ts'
import { machine, ids } from '../../node/api/fixture.ts'
import { fakeBinary, fakeSystemImage, sha256Of } from '../../sim/system-images.ts'
import { makeTestCluster } from './fixture.ts'
import type { BootFileStore } from '../../../src/node/upgrade/binary-upload.ts'

const runningSha256 = 'a'.repeat(64)
const nextSha256 = 'b'.repeat(64)

const program: ProgramManager = {
  architecture: 'amd64',
  running: async () => ({ sha256: runningSha256, size: 1, read: () => readNext() }),
  find: async () => undefined,
  stage: async (chunks) => {
    for await (const _ of chunks) continue
    return { version: '0.2.0', featureLevel: 99 }
  },
  activate: async () => undefined,
  restart: () => undefined,
}

const next = fakeBinary('amd64', '0.2.0')

async function* readNext(): AsyncGenerator<Uint8Array> {
  yield next
}

const bootFiles: BootFileStore = {
  storeFile: async () => undefined,
  openFile: async () => undefined,
  storeImageFiles: async (archive, _sha256, name) => {
    for await (const _ of archive) continue
    return imageWith(2, name).manifest
  },
}

const files = {
  digestOfFile: async () => ({ sha256: nextSha256, size: next.length }),
  openFile: async () => ({ bytes: next.length, chunks: readNext() }),
}

t.test('the plan shows the order, and only --yes begins the upgrade', async (t) => {
  const { jangada, node, files: textFiles } = await makeTestCluster(t, { program })
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  const command = 'cluster upgrade release/jangada'
  t.match(await jangada(command, files), { code: 2, err: /release\/SHA256SUMS does not exist/ })
  textFiles.set('release/SHA256SUMS', `${runningSha256}  jangada\n`)
  t.match(await jangada(command, files), { code: 1, err: /release\/jangada has sha256 b+, not a+/ })
  textFiles.set('release/SHA256SUMS', `${runningSha256}  other\n${nextSha256}  jangada\n`)
  t.match(await jangada(command, files), {
    code: 0,
    out: /n1 [^]*2 machines would change to 0\.2\.0[^]*lost, and upgraded when they come back: n2/,
  })
  t.match(await jangada('cluster upgrade status'), { err: /no upgrade yet/ })

  t.match(await jangada(`${command} --yes --no-block`, files), {
    code: 0,
    out: /n2 +worker .* lost; upgraded when it comes back\n[^]*to 0\.2\.0 is in progress/,
  })
  t.match(await jangada(`${command} --yes`, files), { code: 1, err: /is in progress/ })
  t.match(await jangada('cluster upgrade pause'), {
    out: /is paused\nnext: jangada cluster upgrade resume/,
  })
})

t.test(
  'the status says why an upgrade has stopped, and how long a rollback is possible',
  async (t) => {
    const { jangada, node } = await makeTestCluster(t, { program })
    await jangada(`cluster upgrade jangada --sha256 ${nextSha256} --yes --no-block`, files)
    const item = node.store.store.get(upgrades.key('current'))
    const record = item && upgrades.read(item)?.value
    if (record === undefined) throw new Error('there is no upgrade')
    node.store.put(
      upgrades.put(
        { ...record, state: 'failed', reason: 'n1: no space', machine: ids.n1 },
        'current',
      ),
    )
    t.match(await jangada('cluster upgrade status'), {
      code: 1,
      out: /n1 .* failed\n[^]*has failed: n1: no space\nnext: jangada cluster upgrade resume/,
    })
    node.store.put(upgrades.put({ ...record, state: 'failed', isBack: true }, 'current'))
    t.match(await jangada('cluster upgrade status'), {
      out: /rollback from .* has failed.*\nnext: jangada cluster upgrade resume\n$/,
    })
    const backUntilMs = Date.now() + 3_600_000
    node.store.put(upgrades.put({ ...record, state: 'done', backUntilMs }, 'current'))
    t.match(await jangada('cluster upgrade status'), {
      out: /is complete\nits new features are off for (1h0m|59m\d+s)[^]*jangada cluster upgrade accept/,
    })
    t.match(await jangada('cluster upgrade accept'), { out: /is complete\n$/ })
  },
)

t.test('the command follows its upgrade while a restarted node replays its log', async (t) => {
  const { jangada, node } = await makeTestCluster(t, { program })
  await jangada(`cluster upgrade jangada --sha256 ${nextSha256} --yes --no-block`, files)
  await jangada('cluster upgrade pause')
  const key = upgrades.key('current')
  const item = node.store.store.get(key)
  const record = item && upgrades.read(item)?.value
  if (record === undefined) throw new Error('there is no upgrade')
  const replay = [
    { kind: 'delete', key } as const,
    upgrades.put({ ...record, state: 'failed', startedMs: record.startedMs - 1 }, 'current'),
    upgrades.put({ ...record, state: 'done' }, 'current'),
  ]
  const sleep = async () => node.store.put(...replay.splice(0, 1))
  t.match(await jangada('cluster upgrade resume', { sleep }), { code: 0, out: /is complete/ })
})

t.test('a binary of another architecture is stored, or upgraded with the others', async (t) => {
  const stored = new Map<string, Uint8Array[]>()
  const {
    jangada,
    node,
    files: textFiles,
  } = await makeTestCluster(t, {
    program,
    bootFiles: {
      ...bootFiles,
      storeFile: async (chunks, { sha256 }) => void stored.set(sha256, [await buffer(chunks)]),
      openFile: async (sha256) => Readable.from(stored.get(sha256) ?? []),
    },
  })
  node.store.put(machine(ids.n1, 'n1'))
  const contents: Record<string, Uint8Array> = {
    next,
    'next-arm64': fakeBinary('arm64', '0.2.0'),
    'same-arm64': fakeBinary('arm64', '0.1.0'),
  }
  const sums = Object.entries(contents).map(([name, bytes]) => `${sha256Of(bytes)}  ${name}`)
  textFiles.set('SHA256SUMS', sums.join('\n'))
  const upgrade = (words: string) =>
    jangada(`cluster upgrade ${words}`, {
      digestOfFile: async (name) => ({
        sha256: sha256Of(contents[name]!),
        size: contents[name]!.length,
      }),
      openFile: async (name) => ({ bytes: 0, chunks: Readable.from([contents[name]]) }),
    })
  t.match(await upgrade('next-arm64 --yes'), { code: 1, err: /n1 would stay at 0\.1\.0/ })
  t.match(await upgrade('same-arm64'), { code: 0, out: /would store the arm64 binary/ })
  t.equal(stored.size, 0)
  t.match(await upgrade('same-arm64 --yes'), { code: 0, out: /has stored the arm64 binary/ })
  t.ok(stored.has(sha256Of(contents['same-arm64']!)))
  t.match(await upgrade('status'), { err: /no upgrade yet/ })
  t.match(await upgrade('next next-arm64 --yes --no-block'), { out: /0\.2\.0 is in progress/ })
})

const imageWith = (byte: number, name?: string) =>
  fakeSystemImage(
    {
      vmlinuz: utf8('kernel'),
      'initrd.img': utf8('initramfs'),
      'root.squashfs': Uint8Array.of(byte),
    },
    name,
  )

const putImage = ({ sha256, manifest }: ReturnType<typeof imageWith>) =>
  systemImages.put(
    { v: 1, sha256, manifest: JSON.stringify(manifest), importedMs: 1 },
    manifest.name,
  )

/** The records of a machine that runs `imageWith(1)`. With `sticky`, it rejoins after a reboot without approval. */
const netbooted = (id: MachineId, name: string, { sticky }: { readonly sticky: boolean }) => [
  machine(id, name, { durable: false, ...imageIdentityOf(imageWith(1).manifest) }),
  admissions.put(
    {
      v: 1,
      machineId: id,
      name,
      sticky,
      state: 'joined',
      roleCeiling: 'worker',
      by: 'nonce',
      keyHash: runningSha256,
      publicKey: '',
      macs: [],
      uuid: '',
      address: '',
      tokenId: '',
      requestedMs: 1,
      decidedMs: 1,
    },
    id,
  ),
]

/** The manifest of the first image, in which the file `name` has changed. */
function withNewFile(name: string) {
  const { manifest } = imageWith(1)
  const changed = manifest.files.map((file) =>
    file.name === name ? { ...file, sha256: nextSha256 } : file,
  )
  return { ...manifest, files: changed }
}

t.test('the plan for a system image names the machines that an operator must reboot', async (t) => {
  const {
    jangada,
    node,
    files: textFiles,
  } = await makeTestCluster(t, {
    bootFiles,
  })
  textFiles.set('image.tar.zst.sha256', `${nextSha256}  image.tar.zst\n`)
  const image = { ...files, readImageManifest: async () => imageWith(2).manifest }
  const command = 'cluster upgrade image.tar.zst'
  t.match(await jangada(command, image), { code: 1, err: /there is no image jangada/ })

  node.store.put(
    putImage(imageWith(1)),
    ...netbooted(ids.n2, 'n2', { sticky: true }),
    ...netbooted(machineId('3'.repeat(32)), 'n3', { sticky: false }),
  )
  const plan = await jangada(command, image)
  t.match(
    plan.out,
    /n2 +worker +version-1 +drain, reboot\nn3 .* not rebooted: an operator must admit it/,
  )
  t.match(
    plan.out,
    /1 machine would reboot with the image jangada version-2[^]*after the upgrade: n3\n/,
  )
  t.notMatch(plan.out, /n1/, 'the plan omits a machine that is not netbooted')
  t.match(await jangada('cluster upgrade status'), { err: /no upgrade yet/ })

  const current = imageWith(1).manifest
  const planFor = (manifest: typeof current) =>
    jangada(command, { ...files, readImageManifest: async () => manifest })
  const withArguments = { ...current, bootArguments: 'quiet a=b&c+d' }
  for (const manifest of [withNewFile('vmlinuz'), withNewFile('initrd.img'), withArguments]) {
    t.match(await planFor(manifest), { code: 0, out: /n2 .* drain, reboot/ })
  }
  t.match(await planFor(current), { code: 0, out: /n2 .* runs this image already/ })

  t.match(await jangada(`${command} --yes --no-block`, image), {
    code: 0,
    out: /n2 .* waiting\n[^]*upgrade of the image jangada from version-1 to version-2 is in progress/,
  })
  t.match(await jangada(`cluster upgrade jangada --sha256 ${nextSha256}`, files), {
    out: /3 machines would change/,
  })
  t.match(await jangada(`cluster upgrade jangada --sha256 ${nextSha256} --name x`, files), {
    code: 2,
    err: /--name is only for system images/,
  })
})

t.test('the status names the machines that an earlier upgrade has missed', async (t) => {
  const { jangada, node } = await makeTestCluster(t, { program })
  const to = {
    sha256: nextSha256,
    imageId: '2'.repeat(32),
    version: 'version-2',
    featureLevel: 0,
  }
  const progress = { state: 'done' as const, reason: '', attempt: 1, absent: [ids.n2] }
  const times = { intervalMs: 0, startedMs: 1 }
  const record = { v: 1 as const, to, from: to, source: ids.n1, ...progress, ...times }
  const command = `cluster upgrade jangada --sha256 ${nextSha256}`
  node.store.put(...netbooted(ids.n2, 'n2', { sticky: true }))
  node.store.put(
    machine(ids.n2, 'n2', { status: 'lost', ...imageIdentityOf(imageWith(1).manifest) }),
  )
  node.store.put(upgrades.put({ ...record, image: 'jangada' }, 'current'))
  const out = /image jangada .*version-2 .* n2/
  t.match(await jangada(`${command} --yes --no-block`, files), { code: 0, out })
  const failed = { ...record, image: 'jangada', isEarlier: true, state: 'failed' } as const
  node.store.put(upgrades.put(failed, 'image-jangada'))
  t.match(await jangada('cluster upgrade status'), { code: 1, out: /upgrade resume\n$/ })
})

t.test('the command prints each change once, and one table', async (t) => {
  const { jangada, node } = await makeTestCluster(t, { program })
  const changes = [
    { machine: ids.n1 },
    { reason: 'waits: for a test' },
    {},
    { state: 'done' as const },
  ]
  const sleep = async () => {
    const record = upgrades.read(node.store.store.get(upgrades.key('current'))!)!.value
    node.store.put(upgrades.put({ ...record, ...changes.shift() }, 'current'))
  }
  const { out } = await jangada(`cluster upgrade jangada --sha256 ${nextSha256} --yes`, {
    ...files,
    sleep,
  })
  for (const text of ['MACHINE', 'upgrading', 'for a test'])
    t.equal(out.split(text).length - 1, 1, text)
})

t.test('a slow upload shows its progress, and outlasts an election at its end', async (t) => {
  let uploads = 0
  const stage: ProgramManager['stage'] = (...args) => {
    uploads += 1
    const transact = node.store.transact.bind(node.store)
    node.store.transact = () => {
      node.store.transact = transact
      return Promise.reject(noQuorumError())
    }
    return program.stage(...args)
  }
  const { jangada, node } = await makeTestCluster(t, { program: { ...program, stage } })
  let nowMs = 0
  const slow = { ...files, monotonicMs: () => (nowMs += 3000) }
  const line = `cluster upgrade jangada --sha256 ${nextSha256} --yes --no-block`
  t.match(await jangada(line, slow), { code: 0, err: /^transferring, .* of /m })
  t.equal(uploads, 1)
})
